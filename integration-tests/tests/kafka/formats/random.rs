//! Random schemas and records go from Python's libraries to our reader, and from our writer to both.

use super::registry::{registry, script};
use super::{read, write};
use integration_tests::dice;
use integration_tests::processes::run_command;
use serde_json::Value;
use std::fs;
use std::path::Path;
use tidegate::connectors::format::{Encoder, FormatContext, Protobuf, SchemaRegistry, Subject};
use tidegate::prelude::*;

/// Lets Python write its cases, and check the copies. `copy` gets the path of each case and its records.
fn exchange(format: &str, copy: impl Fn(&Path, &[Value]) -> Result) {
    let folder = tempfile::tempdir().expect("a folder");
    let seed = dice::number("TIDEGATE_CHAOS_SEED").unwrap_or(1).to_string();
    let python = |action| {
        let ended =
            run_command(script().args(["random", format, action]).arg(folder.path()).arg(&seed));
        assert_eq!(ended.code, Some(0), "seed {seed}: {}", ended.stderr);
    };

    python("write");
    for case in (0..).map(|number: u32| folder.path().join(number.to_string())) {
        let Ok(records) = fs::read(case.with_extension("json")) else {
            break;
        };
        let records: Vec<Value> = serde_json::from_slice(&records).expect("JSON");
        assert_eq!(copy(&case, &records), Ok(()), "seed {seed}, {}", case.display());
    }
    python("check");
}

#[test]
fn fastavro_and_tidegate_agree_on_random_records() {
    // Python's libraries are installed with the registry.
    if registry().is_none() {
        return;
    }

    exchange("avro", |case, records| {
        let schema = fs::read_to_string(case.with_extension("avsc"))?;
        write(records, FileSink::avro(case.with_extension("copy"), &schema).single_file())?;

        for extension in ["avro", "copy"] {
            assert_eq!(
                read(FileSource::avro::<Value>(case.with_extension(extension)))?,
                records,
                "{schema}"
            );
        }
        Ok(())
    });
}

#[test]
fn protobuf_and_tidegate_agree_on_random_records() {
    let Some(url) = registry() else {
        return;
    };

    exchange("protobuf", |case, records| {
        let name = format!("cases.M{}", case.file_name().unwrap_or_default().display());
        let format = Protobuf::<Value>::from_descriptors(
            fs::read(case.with_file_name("cases.desc"))?,
            &name,
        );
        write(
            records,
            FileSink::encoder(format.clone(), case.with_extension("copy")).single_file(),
        )?;

        for extension in ["pb", "copy"] {
            assert_eq!(
                read(FileSource::decoder(format.clone(), case.with_extension(extension)))?,
                records,
                "{name}"
            );
        }

        // A sink must find the fields of the descriptors in the text, too.
        let text = fs::read_to_string(case.with_file_name("cases.proto"))?;
        let registered =
            format.registry(&SchemaRegistry::new(url)).register(text).subject(Subject::Record);
        registered.begin(&FormatContext::default()).map(drop)
    });
}
