//! Tests of formats in files and sockets. The modules have data as other systems write them.

mod avro_files;
mod avro_values;
mod json_and_message_pack;
mod protobuf;
mod registries;
pub(super) mod support;

use super::registry::tests::{long, serve};
use super::*;
use crate::files::Encode;
use crate::kit::testing::{Attempt, Writing, read_all, read_in_attempts, recover, write_all};
use crate::{FileSink, FileSource, OnError, SocketLines, SocketSink};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;

const LONG: &str = "\"long\"";

fn registered() -> Avro<u64> {
    Avro::new(&SchemaRegistry::new(serve(|_| long()))).subject(Subject::Named("numbers".to_owned()))
}

#[test]
fn files_resume_at_any_record_with_any_parallelism() {
    let cuts = [(2, 1, 5), (1, 30_000, 100), (3, 777, 0)];
    let (containers, messages) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    write_all(&FileSink::avro(containers.path(), LONG).roll_records(40_000), 2, 0..100_000_u64)
        .unwrap();
    write_all(&FileSink::encoder(registered(), messages.path()), 2, 0..100_000).unwrap();
    for read in [
        read_in_attempts(&FileSource::avro(containers.path()), &cuts, 100, 2),
        read_in_attempts(&FileSource::decoder(registered(), messages.path()), &cuts, 100, 2),
    ] {
        let mut numbers = read.unwrap();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..100_000));
    }
}

#[test]
fn avro_files_have_exactly_the_records_that_checkpoints_cover() {
    for is_single in [false, true] {
        let folder = tempfile::tempdir().unwrap();
        let sink = FileSink::avro(folder.path().join("out"), LONG);
        let sink = if is_single { sink.single_file() } else { sink };
        let open = |restored| {
            Writing::begin(
                &sink,
                0,
                1,
                &Attempt { begun: recover(&sink, restored).unwrap(), ..Attempt::first() },
            )
            .unwrap()
        };
        let mut first = open(None);
        first.write(1_u8).unwrap();
        let covered = first.prepare(1).unwrap();
        first.write(2).unwrap();
        first.prepare(2).unwrap();
        drop(first);
        let mut second = open(Some(vec![covered]));
        second.write(3).unwrap();
        second.close().unwrap();
        let last = second.prepare(3).unwrap();
        second.commit(last, true).unwrap();
        let mut read = read_all(&FileSource::avro::<u8>(folder.path()), 1);
        read.values.sort_unstable();
        assert_eq!((read.values, read.fault), (vec![1, 3], None));
    }
}

#[test]
fn records_that_do_not_fit_are_skipped_and_damage_is_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("numbers.avro");
    let read = || read_all(&FileSource::avro::<u8>(&path).on_error(OnError::Skip), 1);
    let write = |numbers: &[i32]| {
        write_all(&FileSink::avro(&path, LONG).single_file(), 1, numbers.to_vec()).unwrap()
    };
    write(&[]);
    assert_eq!(read().fault, None);
    let header_bytes = fs::read(&path).unwrap().len();
    write(&[-1]);
    assert!(read().fault.unwrap().message().contains("could not read any record"));
    write(&[1, 1000, 2]);
    assert_eq!((read().values, read().dead_letters), (vec![1, 2], 1));
    let whole = fs::read(&path).unwrap();
    for length in (1..whole.len()).filter(|length| *length != header_bytes) {
        fs::write(&path, &whole[..length]).unwrap();
        assert!(read().fault.unwrap().message().contains("ends too early"));
    }
}

#[test]
fn each_file_gets_its_footer() {
    #[derive(Clone)]
    struct Sentence;
    impl Encode<u8> for Sentence {
        fn encode(&mut self, letter: &u8, out: &mut Vec<u8>) -> Result<(), String> {
            out.push(*letter);
            Ok(())
        }

        fn end(&mut self, out: &mut Vec<u8>) {
            out.push(b'.');
        }
    }
    let folder = tempfile::tempdir().unwrap();
    write_all(&FileSink::with_encoding(Sentence, folder.path()).roll_records(2), 1, *b"abc")
        .unwrap();
    assert_eq!(read_all(&FileSource::lines(folder.path()), 1).values, ["ab.", "c."]);
    let object =
        write_all(&FileSink::with_encoding(Sentence, "hdfs://node/key"), 1, []).unwrap_err();
    assert!(object.message().contains("name a local path"));
}

/// Sends records to a server, which returns their bytes one by one.
fn echo<T: Clone + PartialEq + std::fmt::Debug + 'static>(
    format: impl Decoder<Item = T> + Encoder<T>,
    records: &[T],
) {
    let server = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        server.accept()?.0.read_to_end(&mut bytes)?;
        let (mut reader, _) = server.accept()?;
        bytes.chunks(1).try_for_each(|byte| reader.write_all(byte))
    });
    write_all(&SocketSink::connect(&address).encoder(format.clone()), 1, records.to_vec()).unwrap();
    let read = read_all(&SocketLines::connect(address).decoder(format), 1);
    assert_eq!((&read.values[..], read.fault), (records, None));
}

#[derive(Clone, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Row {
    id: u8,
    name: String,
}

#[test]
fn all_formats_work_over_sockets() {
    let texts = [String::new(), "\r\n".repeat(100)];
    echo(registered(), &[5, 1 << 40]);
    echo(Protobuf::plain(), &texts);
    echo(MessagePack::default(), &texts);
    echo(
        JsonSchema::new(&support::registry("JSON", r#"{"type": "string"}"#))
            .subject(Subject::Named("a".to_owned())),
        &texts,
    );
    let rows = [1, 2].map(|id| Row { id, name: "a;\"b".to_owned() });
    echo(CsvRow::new(["id", "name"]).delimiter(b';'), &rows);
    echo(CsvRow::new(["x", "y"]), &[(1, 2), (3, 4)]);
    assert!(
        CsvRow::new(["name", "id"])
            .encode(&rows[0], &mut Vec::new())
            .unwrap_err()
            .contains("the fields id,name")
    );
}

#[test]
fn deep_or_overlong_message_pack_is_invalid() {
    for bytes in
        [&[0x91; 100_000][..], &[0xdd, 0xff, 0xff, 0xff, 0xff], &[0xdb, 0xff, 0xff, 0xff, 0xff]]
    {
        assert!(matches!(
            MessagePack::<serde_json::Value>::default().decode(&Message::new(bytes)),
            Decoded::Invalid(_)
        ));
    }
}
