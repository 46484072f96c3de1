//! Checkpoints: their content, and the hooks through which everything with state takes part in
//! them.
//!
//! A *barrier* travels with the records. It divides every channel into the records that a
//! checkpoint covers and the records after it. When a barrier arrives, an operator shows its state
//! to a [`StateVisitor`], which saves it; a later attempt loads it through the same call (see
//! [`visitor`]). The result is a *snapshot* of an operator or a subtask ([`snapshot`]). The
//! snapshots of all subtasks make the checkpoint.
//!
//! A subtask's snapshot becomes one file ([`mod@file`]) in a [`CheckpointStorage`] ([`storage`]),
//! unless it is [`embedded`].
//! The [`metadata`] names all files and is published last; with it the checkpoint is complete.
//! [`load`](mod@load) reads a checkpoint back and verifies every byte.

pub mod backing_store;
mod barrier;
mod base;
pub(crate) mod canonical;
pub mod checksum;
mod chunked_buffer;
pub mod codec;
mod conversion;
pub mod coordinator;
pub mod embedded;
pub mod entry_type;
mod error;
pub mod file;
pub mod handover;
pub mod history;
mod identity;
pub mod incremental;
pub mod index;
mod keyed;
pub mod load;
pub mod log;
pub mod lookup;
pub mod marks;
pub mod metadata;
mod ownership;
mod parameters;
mod participant;
mod pending_commits;
mod prefix_storage;
pub mod progress;
pub mod protocol;
mod repeated;
pub mod restart;
mod restore;
pub mod retention;
pub mod schema;
mod sections;
mod settings;
pub mod snapshot;
mod snapshot_builder;
pub mod stopped;
pub mod storage;
pub mod stream;
mod transfers;
mod uploads;
pub mod verification;
pub mod visitor;
mod write_batch;
mod writer;

pub use barrier::{AlignmentType, Barrier, BarrierKind, CheckpointId, CheckpointMode, Notice};
pub use base::BaseCheckpoint;
pub use checksum::Checksum;
pub use chunked_buffer::ChunkedBuffer;
pub use codec::{Key, StateValue};
pub use conversion::EntryCodec;
pub use coordinator::Coordinator;
pub use entry_type::{EntryType, Layout};
pub use error::CheckpointError;
pub use handover::{HandoverNotice, Rehearsal};
pub use history::CheckpointHistory;
pub(crate) use identity::{DRAINED, INPUT_IDS, TIME_TO_LIVE};
pub use identity::{Identity, SPLITS};
pub use incremental::{FilesIndex, FilesOrigin, IncrementalSnapshot, RestoredFiles, SharedFile};
pub use keyed::{CheckpointedState, EncodedEntries, Entries, KeyedSection, Named, OpenBacking};
pub use load::{
    CheckpointSelector, Loaded, latest, latest_with, load, load_by_key_group, load_index,
    load_share, load_verified, newest,
};
pub use lookup::{FoundEntries, Wanted};
pub use metadata::{CheckpointMetadata, FileRef, SubtaskFile};
pub(crate) use parameters::Millis;
pub use parameters::{Effect, SavedParameters, StateParameters};
pub use participant::{Participant, ParticipantSettings, Timing};
pub use pending_commits::PendingCommits;
pub use prefix_storage::PrefixStorage;
pub use protocol::{
    Action, Event, Outcome, Phase, Publication, RequestId, SavepointKind, SubtaskRef,
};
pub use restart::{Decision, ExponentialDelay, RestartPolicy, RestartStrategy};
pub use restore::{KeyPlacement, Renames, RestoredJob, RestoredOperator, SavedGroups};
pub use schema::stored_name;
pub use settings::CheckpointSettings;
pub use snapshot::{OperatorSnapshot, StateData, StateKind, StateSnapshot, TaskStateSnapshot};
pub use stopped::Stopped;
pub use storage::{CheckpointStorage, publish, publish_to, write_image};
pub use transfers::transfer_all;
pub use uploads::{LinkableFile, LocalFiles, UploadedFiles};
pub use visitor::StateVisitor;
pub use writer::write_snapshot_to;
