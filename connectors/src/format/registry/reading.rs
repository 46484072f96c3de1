//! Finds the schema of each message that a subtask reads. A known id costs no lock.

use super::client::Failure;
use super::fetcher::{Key, Lookup};
use super::ids::{Framed, IdPlace, Part, SchemaId};
use super::{RegisteredSchema, SchemaRegistry, Subject};
use crate::format::{Decoded, FormatContext, Message};
use crate::kit::advice::REGISTRY_TIMEOUT;
use crate::kit::outage::{ExternalSystem, Outage};
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;
use tidegate_engine::metrics::Gauge;
use tidegate_engine::observe::SubtaskStats;
use tidegate_engine::waker::Waker;

const REGISTRY: ExternalSystem = ExternalSystem {
    name: "the schema registry",
    no_server: "no schema registry at",
    timeout_option: REGISTRY_TIMEOUT,
};

/// The schemas that a subtask has seen, each prepared as `P` for its format.
#[derive(Clone)]
pub(in crate::format) struct SchemaCache<P> {
    pub registry: SchemaRegistry,
    /// Sorted by id and topic.
    known: Vec<Known<P>>,
    part: &'static Part,
    waker: Arc<Waker>,
    outage: Outage,
}

#[derive(Clone)]
struct Known<P> {
    id: SchemaId,
    topic: String,
    /// An error is the reason why the format can't use the schema.
    prepared: Result<P, String>,
}

fn outage(registry: &SchemaRegistry, gauge: Gauge, stats: Option<Arc<SubtaskStats>>) -> Outage {
    let settings = &registry.0.settings;
    Outage::with_system(REGISTRY, &settings.addresses(), settings.timeout, gauge, stats)
}

impl<P> SchemaCache<P> {
    pub fn new(registry: &SchemaRegistry) -> Self {
        SchemaCache {
            registry: registry.clone(),
            known: Vec::new(),
            part: Part::new(false),
            waker: Arc::new(Waker::none()),
            outage: outage(registry, Gauge::default(), None),
        }
    }

    /// Fails unless a registry answers. With a wrong path, each id would be unknown and each record invalid.
    pub fn check(&self) -> Result {
        let settings = &self.registry.0.settings;
        if settings.is_apicurio && settings.id_bytes == 8 && settings.has_global_ids.is_none() {
            tracing::warn!(
                "ids of 8 bytes are read as content ids, but the serializers of Apicurio 2 write global ids by default, which \
                 name other schemas; say which ones the messages have, with SchemaRegistry::global_ids(..)"
            );
        }

        settings.with_client(|client| {
            let failure = match client.get(&["schemas", "types"], &[]) {
                // A user may have the right to read only some subjects.
                Ok(_) | Err(Failure::Rejected(403, _)) => return Ok(()),
                Err(Failure::Rejected(404, _)) => Failure::Invalid(
                    "was not found; check its path, such as /apis/ccompat/v7 for Apicurio"
                        .to_owned(),
                ),
                Err(failure) => failure,
            };
            Err(settings.error("read schemas", &failure))
        })
    }

    pub fn open(&mut self, format: &FormatContext<'_>, subtask: &OpenContext<'_>) {
        self.part = Part::new(format.is_key);
        self.waker = Arc::new(subtask.waker());
        let gauge = subtask.metrics().add_group("registry").gauge("silence.seconds");
        self.outage = outage(&self.registry, gauge, Some(subtask.stats()));
    }

    /// Decodes a message with its schema. The errors of both functions follow the words "schema 17".
    #[inline(always)]
    pub fn decode<T>(
        &mut self,
        message: &Message<'_>,
        subject: &Subject,
        prepare: impl FnOnce(&RegisteredSchema) -> Result<P, String>,
        decode: impl FnOnce(&P, IdPlace<'_>, &[u8]) -> Result<T, String>,
    ) -> Decoded<T> {
        let Some(Framed { id, place, record }) =
            self.part.split(message, &self.registry.0.settings)
        else {
            return Decoded::Invalid(self.part.explain(message).to_owned());
        };

        let topic = message.topic;
        let index =
            match self.known.binary_search_by_key(&(id, topic), |known| (known.id, &known.topic)) {
                Ok(index) => Decoded::Record(index),
                Err(index) => self.fetch(id, topic, subject).map(|schema| {
                    self.known.insert(
                        index,
                        Known { id, topic: topic.to_owned(), prepared: prepare(&schema) },
                    );
                    index
                }),
            };

        index.and_then(|index| {
            self.known[index]
                .prepared
                .as_ref()
                .map_err(String::clone)
                .and_then(|prepared| decode(prepared, place, record))
                .map_err(|reason| format!("schema {id} {reason}"))
                .into()
        })
    }

    #[cold]
    fn fetch(
        &self,
        id: SchemaId,
        topic: &str,
        subject: &Subject,
    ) -> Decoded<Arc<RegisteredSchema>> {
        let subject = match subject {
            Subject::Named(name) => name.clone(),
            _ if topic.is_empty() => String::new(),
            _ => format!("{topic}-{}", self.part.name),
        };

        let settings = &self.registry.0.settings;
        let answer = match self.registry.0.look_up(Key { id, subject }, &self.waker) {
            Lookup::Waiting(None) => return Decoded::Pending,
            Lookup::Waiting(Some(reason)) => {
                self.outage.silent(&format!("; a record needs schema {id}: {reason}"));
                return self.outage.timeout_error().map_or(Decoded::Pending, Decoded::Failed);
            }
            Lookup::Found(schema) => Decoded::Record(schema),
            Lookup::Failed(Failure::Rejected(400 | 404, _)) => {
                Decoded::Invalid(format!("schema {id} not found at {}", settings.addresses()))
            }
            Lookup::Failed(Failure::MissingReference(reason)) => Decoded::Invalid(format!(
                "schema {id} is incomplete: {} {reason}",
                settings.addresses()
            )),
            Lookup::Failed(failure) => {
                Decoded::Failed(settings.error(&format!("read schema {id}"), &failure))
            }
        };

        self.outage.answered();
        answer
    }
}
