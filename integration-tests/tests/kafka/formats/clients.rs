//! Python's and Java's clients read the records of Tidegate, and the other way round. See `integration-tests/formats/`.

use super::registry::{script, servers};
use super::{read, sink, source, write};
use integration_tests::kafka::Topic;
use integration_tests::processes::run_command;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fmt::Debug;
use std::path::Path;
use tidegate::connectors::format::{
    self, Avro, Decoder, Encoder, JsonSchema, MessagePack, Protobuf, SchemaRegistry,
};
use tidegate::prelude::*;

const SCHEMA: &str = include_str!("../../../formats/order.avsc");

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    at: Timestamp,
    id: i64,
    note: Option<String>,
    #[serde(with = "format::unscaled")]
    price: i64,
    sizes: Vec<String>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize, prost::Message)]
struct Item {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(string, tag = "2")]
    name: String,
}

impl prost::Name for Item {
    const NAME: &str = "Cart.Item";
    const PACKAGE: &str = "shop";
}

fn orders() -> Vec<Order> {
    let order = |id: i64| Order {
        at: Timestamp(1001 * id),
        id,
        note: (id % 2 == 0).then(|| format!("é{id}")),
        price: id,
        sizes: vec!["L".to_owned(); id.rem_euclid(3) as usize],
    };
    (-200..200).map(order).collect()
}

fn items() -> Vec<Item> {
    (-200..200).map(|id| Item { id, name: format!("é\n{id}") }).collect()
}

/// Checks the records of a topic, and appends them again.
fn echo<T, F>(format: F, topic: &Topic, expected: &[T]) -> Result
where
    T: Clone + Debug + PartialEq + Send + Sync + Serialize + DeserializeOwned + 'static,
    F: Decoder<Item = T> + Encoder<T>,
{
    assert_eq!(read(source(KafkaSource::decoder(format.clone()).bounded(true), topic))?, expected);
    write(expected, sink(KafkaSink::encoder(format), topic))
}

fn exchange_files(folder: &Path, descriptors: &[u8]) -> Result {
    let described = Protobuf::<Item>::from_descriptors(descriptors, "shop.Cart.Item");
    assert_eq!(read(FileSource::decoder(described.clone(), folder.join("python.pb")))?, items());
    write(&items(), FileSink::encoder(described, folder.join("tidegate.pb")).single_file())?;
    write(&orders(), FileSink::avro(folder.join("tidegate.avro"), SCHEMA).single_file())?;
    let ended = run_command(script().arg("java").arg(folder));
    assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    for name in ["null", "deflate", "snappy", "zstandard", "java"] {
        assert_eq!(
            read(FileSource::avro::<Order>(folder.join(format!("{name}.avro"))))?,
            orders(),
            "{name}"
        );
    }
    assert_eq!(
        read(FileSource::decoder(Avro::<Order>::from_schema(SCHEMA), folder.join("java.objects")))?,
        orders()
    );
    Ok(())
}

#[test]
fn other_clients_read_our_records_and_we_read_theirs() {
    let Some((broker, url)) = servers() else {
        return;
    };
    let (folder, registry) = (tempfile::tempdir().unwrap(), SchemaRegistry::new(url));
    let names = ["avro", "json", "protobuf", "msgpack"];
    let topics = names.map(|name| Topic::new(broker, name, 1));
    let python = |action| {
        let topics =
            names.iter().zip(&topics).map(|(name, topic)| format!("{name}={}", topic.name));
        let ended = run_command(
            script().args(["python", action]).arg(folder.path()).args([broker, url]).args(topics),
        );
        assert_eq!(ended.code, Some(0), "{}", ended.stderr);
    };
    python("write");
    echo(Avro::new(&registry), &topics[0], &orders()).unwrap();
    echo(JsonSchema::new(&registry), &topics[1], &items()).unwrap();
    echo(Protobuf::new(&registry), &topics[2], &items()).unwrap();
    echo(MessagePack::default(), &topics[3], &items()).unwrap();
    let descriptors = std::fs::read(folder.path().join("shop.desc")).unwrap();
    exchange_files(folder.path(), &descriptors).unwrap();
    python("check");
    let refunds =
        Protobuf::<Item>::from_descriptors(descriptors, "shop.Refund").registry(&registry);
    let error = read(source(KafkaSource::decoder(refunds), &topics[2])).unwrap_err().to_string();
    assert!(error.contains("names the message shop.Cart.Item, not shop.Refund"), "{error}");
}
