//! Keeps the variables with which a TaskManager leads jobs to the stores and brokers of its region.

use tidegate_actors::cluster_client::ProcessOrder;

/// The starts of the variables for buckets.
const STORE_PREFIXES: [&str; 3] = ["AWS_", "AZURE_", "GOOGLE_"];

/// The words in the names of variables for brokers.
const BROKER_WORDS: [&str; 3] = ["KAFKA", "BROKER", "BOOTSTRAP"];

/// Removes the variables of a submission that would override those of the region, which are `inherited`. The submitting
/// machine knows the services of one region only.
pub(super) fn keep_inherited(order: &mut ProcessOrder, inherited: &[String]) {
    // Credentials belong together: the session token of another region would spoil them.
    let has_credentials = inherited.iter().any(|name| name == "AWS_ACCESS_KEY_ID");
    order.environment.retain(|(name, _)| {
        let is_broker = BROKER_WORDS.iter().any(|word| name.contains(word));
        let is_regional = is_broker || STORE_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        let is_foreign_token = has_credentials && name == "AWS_SESSION_TOKEN";
        !(is_regional && inherited.contains(name) || is_foreign_token)
    });
}

/// Returns the names of this process's variables.
pub(super) fn inherited_variables() -> Vec<String> {
    std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_submission_overrides_neither_the_bucket_nor_the_brokers_of_a_region() {
        let kept = |inherited: &[&str]| {
            let names = ["AWS_SESSION_TOKEN", "KAFKA_BROKERS", "KAFKA_TOPIC", "TZ"];
            let mut order = ProcessOrder {
                key: String::new(),
                job: String::new(),
                artifact: String::new(),
                arguments: Vec::new(),
                environment: names.map(|name| (name.to_owned(), String::new())).into(),
                folder: String::new(),
            };
            let inherited: Vec<String> = inherited.iter().map(|name| (*name).to_owned()).collect();
            keep_inherited(&mut order, &inherited);
            let kept = order.environment.into_iter().map(|(name, _)| name);
            kept.collect::<Vec<_>>()
        };
        assert_eq!(kept(&[]).len(), 4);
        let regional = kept(&["AWS_ACCESS_KEY_ID", "KAFKA_BROKERS", "TZ"]);
        assert_eq!(regional, ["KAFKA_TOPIC", "TZ"]);
    }
}
