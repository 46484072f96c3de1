//! A broker that grants a job only the rights (ACLs) that the connector's guide lists.

use super::checkpointed;
use crate::topics::{broker, read_all_at};
use integration_tests::kafka::{Topic, control};
use tidegate::connectors::kafka::{
    ClientSettings, KafkaAdmin, KafkaSink, KafkaSource, Sasl, StartingOffsets,
};

const PORT: &str = "29192";

/// The port for clients with a password. Those without one are administrators.
const SASL_ADDRESS: &str = "localhost:29194";

fn user() -> Sasl {
    Sasl::plain("tidegate", "tidegate-secret")
}

/// Starts the broker, and returns its address for administrators.
fn start() -> String {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let options = ["--set", authorizer, "--set", "super.users=User:ANONYMOUS"];
    let start = ["start", "--port", PORT, "--secure"];
    control(&[&start[..], &options].concat()).expect("the broker starts")
}

/// Grants the user an operation on these resources.
fn grant(address: &str, operation: &str, resources: &[&str]) {
    let command =
        ["tool", "org.apache.kafka.tools.AclCommand", "--bootstrap-server", address, "--add"];
    let right = ["--allow-principal", "User:tidegate", "--operation", operation];
    control(&[&command[..], &right, resources].concat()).expect("the broker takes the right");
}

/// Copies the input to the output exactly once.
fn copy(
    (input, output): (&str, &str),
    progress: &str,
    starting: StartingOffsets,
) -> Result<(), String> {
    let source = KafkaSource::string()
        .bootstrap_servers(SASL_ADDRESS)
        .sasl(user())
        .topic(input)
        .group_id("readers")
        .starting_offsets(starting)
        .bounded(true);
    let sink = KafkaSink::string()
        .bootstrap_servers(SASL_ADDRESS)
        .sasl(user())
        .topic(output)
        .exactly_once("copies")
        .progress_topic(progress);
    let folder = tempfile::tempdir().expect("a folder");
    let env = checkpointed(folder.path());
    env.source("in", source.build().expect("it is sound"))
        .sink("out", sink.build().expect("it is sound"));
    env.execute("copy").map(drop).map_err(|error| error.to_string())
}

#[test]
fn a_job_needs_only_the_rights_that_the_guide_lists() {
    if broker().is_none() {
        return;
    }
    let address = start();
    let mut settings = ClientSettings::new();
    settings.bootstrap_servers(&address);
    let admin = KafkaAdmin::new(&settings).expect("it is sound");
    let [input, output] = ["in", "out"].map(|name| Topic::new(&address, name, 1));
    let progress = format!("{}-progress", output.name);
    let created = admin.create(&progress, 1, &[("cleanup.policy", "compact")]);
    created.expect("an administrator may create it");
    input.append(0, None, Some(b"word"), 1000);
    input.flush();
    grant(&address, "Read", &["--topic", &input.name, "--topic", &progress]);
    grant(&address, "Write", &["--topic", &output.name, "--topic", &progress]);
    let prefixed = ["--transactional-id", "copies", "--resource-pattern-type", "prefixed"];
    grant(&address, "Write", &prefixed);

    let topics = (input.name.as_str(), output.name.as_str());
    let from_group = copy(topics, &progress, StartingOffsets::Group);
    let said = from_group.expect_err("the group's offsets need a right");
    assert!(said.contains("consumer group 'readers'"), "{said}");
    let said = copy(topics, "missing-progress", StartingOffsets::Earliest);
    let said = said.expect_err("it may not create topics");
    assert!(said.contains("the right to create it"), "{said}");
    let copied = copy(topics, &progress, StartingOffsets::Earliest);
    assert_eq!(copied, Ok(()));
    assert_eq!(read_all_at(&address, &output.name).len(), 1);
    assert_eq!(admin.partitions("never-created").ok(), Some(None));
    assert!(admin.create("never-created", 1, &[]).expect("it may"), "asking creates no topic");
    // Both are deleted while the broker still runs.
    drop([input, output]);
    control(&["remove", "--port", PORT]).expect("the broker ends");
}
