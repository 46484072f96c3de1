//! Messages with the global ids of Apicurio's own serializers, and a schema with a reference.

use super::registry::servers;
use super::{Order, cents, coupon, read, schema, source};
use integration_tests::kafka::Topic;
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::BaseRecord;
use serde_json::{Value, json};
use tidegate::connectors::format::{Avro, Encoder, FormatContext, SchemaRegistry, Subject};
use tidegate::prelude::*;

const ORDER: Order = Order { id: 1, cents: 2, coupon: None };
const ORDER_BYTES: &[u8] = &[2, 4, 0];

#[derive(Clone, Debug, PartialEq, serde::Deserialize)]
struct Change {
    after: Order,
}

/// Registers a schema of changes that references one of orders. Returns its global id, which is not its content id.
fn register(url: &str, subject: &str) -> u64 {
    let format = |subject: &str| {
        Avro::<Value>::new(&SchemaRegistry::new(url)).subject(Subject::Named(subject.to_owned()))
    };
    let begin =
        |format: Avro<Value>| format.begin(&FormatContext::default()).expect("it is registered");

    // Two versions with one content let the global ids run ahead.
    let subjects = ["copy", "order"].map(|name| format!("{subject}-{name}"));
    for subject in &subjects {
        begin(format(subject).register(schema(&[cents(), coupon()])));
    }
    let change = json!({ "type": "record", "name": "Change", "doc": subject, "fields": [{ "name": "after", "type": "Order" }] });
    begin(format(subject).register(change.to_string()).reference("Order", &subjects[1], 1));

    let url =
        url.replace("ccompat/v6", &format!("registry/v2/groups/default/artifacts/{subject}/meta"));
    let client = reqwest::blocking::Client::builder().no_proxy().build().expect("a client");
    let response = client.get(url).send().expect("the registry answers");
    let ids: Value = serde_json::from_reader(response).expect("JSON");
    assert_ne!(ids["globalId"], ids["contentId"]);
    ids["globalId"].as_u64().expect("an id")
}

#[test]
fn a_global_id_may_be_in_a_header_or_in_the_message() {
    let Some((broker, url)) = servers() else {
        return;
    };
    let topic = Topic::new(broker, "global", 1);
    let id = register(url, &topic.name).to_be_bytes();
    let read_with =
        |registry| read(source(KafkaSource::avro::<Change>(&registry).bounded(true), &topic));

    let headers =
        OwnedHeaders::new().insert(Header { key: "apicurio.value.globalId", value: Some(&id) });
    topic.send(BaseRecord::to(&topic.name).payload(ORDER_BYTES).headers(headers));
    topic.flush();
    assert_eq!(read_with(SchemaRegistry::new(url)), Ok(vec![Change { after: ORDER }]));

    topic.append(0, None, Some(&[&[0], &id[..], ORDER_BYTES].concat()), 1);
    topic.flush();
    assert_eq!(
        read_with(SchemaRegistry::new(url).id_bytes(8).global_ids(true)),
        Ok(vec![Change { after: ORDER }; 2])
    );
}
