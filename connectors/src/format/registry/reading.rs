//! Finds the schema of each message that a subtask reads. A known id costs no lock.

use super::SchemaRegistry;
use super::client::{Failure, RegisteredSchema};
use super::fetcher::{Lookup, SchemaId};
use crate::format::{Decoded, FormatContext, Message};
use crate::outage::{ExternalSystem, Outage};
use std::sync::Arc;
use tidegate_engine::build::OpenContext;
use tidegate_engine::error::Result;
use tidegate_engine::metrics::Gauge;
use tidegate_engine::observe::SubtaskStats;
use tidegate_engine::waker::Waker;

const REGISTRY: ExternalSystem = ExternalSystem {
    name: "the schema registry",
    no_server: "no schema registry at",
    timeout_option: "SchemaRegistry::timeout(..)",
};

/// The schemas that a subtask has seen, each prepared as `P` for its format.
#[derive(Clone)]
pub(in crate::format) struct SchemaCache<P> {
    pub registry: SchemaRegistry,
    /// Sorted by id. An error is the reason why the format can't use the schema.
    known: Vec<(SchemaId, Result<P, String>)>,
    /// The header that may have the id.
    header: &'static str,
    waker: Arc<Waker>,
    outage: Outage,
}

fn outage(registry: &SchemaRegistry, gauge: Gauge, stats: Option<Arc<SubtaskStats>>) -> Outage {
    let settings = &registry.0.settings;
    Outage::with_system(
        REGISTRY,
        &settings.addresses(),
        settings.timeout,
        gauge,
        stats,
    )
}

impl<P> SchemaCache<P> {
    pub fn new(registry: &SchemaRegistry) -> Self {
        SchemaCache {
            registry: registry.clone(),
            known: Vec::new(),
            header: "__value_schema_id",
            waker: Arc::new(Waker::none()),
            outage: outage(registry, Gauge::default(), None),
        }
    }

    /// Fails unless a registry answers. With a wrong path, each id would be unknown and each record invalid.
    pub fn check(&self) -> Result {
        let settings = &self.registry.0.settings;
        settings.with_client(|client| {
            let failure = match client.call(&["schemas", "types"], None) {
                // A user may have the right to read only some subjects.
                Ok(_) | Err(Failure::Rejected(403, _)) => return Ok(()),
                Err(Failure::Rejected(404, _)) => Failure::Invalid(
                    "was not found; check its path, such as /apis/ccompat/v6 for Apicurio"
                        .to_owned(),
                ),
                Err(failure) => failure,
            };
            Err(settings.error("read schemas", &failure))
        })
    }

    pub fn open(&mut self, format: &FormatContext<'_>, subtask: &OpenContext<'_>) {
        if format.is_key {
            self.header = "__key_schema_id";
        }
        self.waker = Arc::new(subtask.waker());
        let gauge = subtask
            .metrics()
            .add_group("registry")
            .gauge("silence.seconds");
        self.outage = outage(&self.registry, gauge, Some(subtask.stats()));
    }

    /// Decodes a message with its schema. `decode` also gets the rest of the header, if the id is there, and the payload.
    /// The errors of both functions follow the words "schema 17".
    #[inline(always)]
    pub fn decode<T>(
        &mut self,
        message: &Message<'_>,
        prepare: impl FnOnce(&RegisteredSchema) -> Result<P, String>,
        decode: impl FnOnce(&P, Option<&[u8]>, &[u8]) -> Result<T, String>,
    ) -> Decoded<T> {
        let header = message.header(self.header);
        let Some((id, rest)) = self.split_id(header.unwrap_or(message.bytes()), header.is_some())
        else {
            return Decoded::Invalid("it does not start with the byte 0 and a schema id; its producer may use no registry".to_owned());
        };
        let index = match self.known.binary_search_by_key(&id, |(id, _)| *id) {
            Ok(index) => Decoded::Record(index),
            Err(index) => self.fetch(id).map(|schema| {
                self.known.insert(index, (id, prepare(&schema)));
                index
            }),
        };
        index.and_then(|index| {
            let (header, payload) = header.map_or((None, rest), |_| (Some(rest), message.bytes()));
            let prepared = self.known[index].1.as_ref().map_err(String::clone);
            let decoded = prepared.and_then(|prepared| decode(prepared, header, payload));
            decoded
                .map_err(|reason| format!("schema {id} {reason}"))
                .into()
        })
    }

    #[inline(always)]
    fn split_id<'a>(&self, bytes: &'a [u8], is_header: bool) -> Option<(SchemaId, &'a [u8])> {
        match bytes.split_first()? {
            (0, rest) => {
                let (id, rest) = rest.split_at_checked(self.registry.0.settings.id_bytes)?;
                Some((
                    SchemaId::Number(id.iter().fold(0, |id, byte| id << 8 | u64::from(*byte))),
                    rest,
                ))
            }
            (1, rest) if is_header => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Guid(*id), rest)),
            _ => None,
        }
    }

    #[cold]
    fn fetch(&self, id: SchemaId) -> Decoded<Arc<RegisteredSchema>> {
        let settings = &self.registry.0.settings;
        let answer = match self.registry.0.look_up(id, &self.waker) {
            Lookup::Waiting(None) => return Decoded::Pending,
            Lookup::Waiting(Some(reason)) => {
                self.outage
                    .silent(&format!("; a record needs schema {id}: {reason}"));
                return self
                    .outage
                    .timeout_error()
                    .map_or(Decoded::Pending, Decoded::Failed);
            }
            Lookup::Found(schema) => Decoded::Record(schema),
            Lookup::Failed(Failure::Rejected(400 | 404, _)) => {
                Decoded::Invalid(format!("schema {id} not found at {}", settings.addresses()))
            }
            Lookup::Failed(failure) => {
                Decoded::Failed(settings.error(&format!("read schema {id}"), &failure))
            }
        };
        self.outage.answered();
        answer
    }
}
