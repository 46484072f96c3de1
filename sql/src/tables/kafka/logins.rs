//! Translates the logins and certificates of Java's client, whose properties depend on each other, into those of librdkafka.

use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use regex::Regex;

const JAAS: &str = "properties.sasl.jaas.config";

/// The options of Java's login modules, and the properties for them.
const LOGIN_OPTIONS: [(&str, &str); 5] = [
    ("username", "sasl.username"),
    ("password", "sasl.password"),
    ("clientId", "sasl.oauthbearer.client.id"),
    ("clientSecret", "sasl.oauthbearer.client.secret"),
    ("scope", "sasl.oauthbearer.scope"),
];

pub fn translate(options: &mut Options) -> PlanResult {
    let is_pem = |store| {
        options.text(&format!("properties.ssl.{store}.type")).is_some_and(|kind| kind == "PEM")
    };
    let [has_pem_authority, has_pem_key] = ["truststore", "keystore"].map(is_pem);
    // The connector itself knows Amazon's classes.
    let is_of_amazon = options.0.iter().any(|option| {
        option.name.starts_with("properties.sasl.")
            && ["IAMLoginModule", "IAMOAuthBearerLogin"]
                .iter()
                .any(|class| option.value.contains(class))
    });

    for option in std::mem::take(&mut options.0) {
        let renamed = |name: &str| Setting { name: format!("properties.{name}"), ..option.clone() };
        match option.name.strip_prefix("properties.").unwrap_or_default() {
            "sasl.jaas.config" if !is_of_amazon => options.0.extend(login(&option)?),
            "sasl.login.callback.handler.class"
                if option.value.ends_with(".OAuthBearerLoginCallbackHandler") =>
            {
                options.0.push(Setting::implied("properties.sasl.oauthbearer.method", "oidc"));
            }
            "ssl.truststore.location" if has_pem_authority => {
                options.0.push(renamed("ssl.ca.location"))
            }
            "ssl.keystore.location" if has_pem_key => {
                options.0.extend(["ssl.certificate.location", "ssl.key.location"].map(renamed))
            }
            "ssl.endpoint.identification.algorithm" if option.value.is_empty() => {
                options.0.push(Setting { value: "none".to_owned(), ..option });
            }
            _ => options.0.push(option),
        }
    }
    Ok(())
}

/// Reads `..PlainLoginModule required username="ann" password="secret";`. No message shows a part of it.
fn login(jaas: &Setting) -> PlanResult<Vec<Setting>> {
    const OPTION: &str = r#"([\w.]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s;"']+))"#;
    let pattern = |text: &str| Regex::new(text).expect("it is valid");

    let whole = pattern(&format!(
        r"^\s*[\w.]*(Plain|Scram|OAuthBearer)LoginModule\s+\w+(\s+{OPTION})*\s*;?\s*$"
    ));
    if !whole.is_match(&jaas.value) {
        refuse!(at: jaas.position, "invalid '{JAAS}': expected a login module for PLAIN, SCRAM or OAUTHBEARER, as in 'PlainLoginModule required username=\"ann\" password=\"${{PASSWORD}}\";'");
    }

    let property = |name: &str, value| Setting {
        name: format!("properties.{name}"),
        value,
        position: jaas.position,
    };
    let mut properties = Vec::new();
    let mut extensions = Vec::new();
    for found in
        pattern(OPTION).captures_iter(&jaas.value).filter(|found| &found[1] != "serviceName")
    {
        let written = found.iter().skip(2).flatten().next().map_or("", |value| value.as_str());
        let value = pattern(r"\\(.)").replace_all(written, "$1").into_owned();

        if let Some(extension) = found[1].strip_prefix("extension_") {
            extensions.push(format!("{extension}={value}"));
        } else if let Some((_, name)) = LOGIN_OPTIONS.iter().find(|(name, _)| *name == &found[1]) {
            properties.push(property(name, value));
        } else {
            let known = LOGIN_OPTIONS.map(|(name, _)| name).join(", ");
            refuse!(at: jaas.position, "'{JAAS}' may only have {known} and extension_..; set the others as properties of librdkafka");
        }
    }

    if !extensions.is_empty() {
        properties.push(property("sasl.oauthbearer.extensions", extensions.join(",")));
    }
    Ok(properties)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(written: &[(&str, &str)]) -> PlanResult<Vec<String>> {
        let settings = written
            .iter()
            .map(|(name, value)| Setting::implied(&format!("properties.{name}"), value));
        let mut options = Options(settings.collect());
        translate(&mut options)?;
        Ok(options
            .0
            .iter()
            .map(|option| format!("{}={}", &option.name["properties.".len()..], option.value))
            .collect())
    }

    #[test]
    fn a_password_keeps_its_quotes_and_semicolons() {
        let jaas = r#"shaded.org.apache.kafka.ScramLoginModule required username=ann password = "a\"; b=c\\";"#;
        assert_eq!(
            translated(&[("sasl.jaas.config", jaas)]).unwrap(),
            ["sasl.username=ann", r#"sasl.password=a"; b=c\"#]
        );
    }

    #[test]
    fn the_extensions_of_confluent_become_one_property() {
        let jaas = "OAuthBearerLoginModule required extension_logicalCluster='lkc-1' extension_identityPoolId='pool-1';";
        assert_eq!(
            translated(&[("sasl.jaas.config", jaas)]).unwrap(),
            ["sasl.oauthbearer.extensions=logicalCluster=lkc-1,identityPoolId=pool-1"]
        );
    }

    #[test]
    fn other_logins_are_refused_without_their_text() {
        for jaas in [
            "Krb5LoginModule required keyTab=tulip;",
            "ScramLoginModule required tulip=true;",
            "PlainLoginModule required password=\"tulip",
        ] {
            let message = translated(&[("sasl.jaas.config", jaas)]).unwrap_err().to_string();
            assert!(!message.contains("tulip"), "{message}");
        }
    }

    #[test]
    fn only_stores_in_pem_are_translated() {
        let store = |kind| {
            translated(&[("ssl.truststore.location", "a"), ("ssl.truststore.type", kind)])
                .unwrap()
                .remove(0)
        };
        assert_eq!(["PEM", "JKS"].map(store), ["ssl.ca.location=a", "ssl.truststore.location=a"]);
    }
}
