//! The keys that the stores of a job write, so that the sweep of one deletes none of another.

use crate::kit::advice::OWNS_TABLE;
use tidegate_engine::error::{Error, Result};
use tidegate_engine::sink::{LockContext, OutputLock};
use tidegate_engine::sync::Mutex;

/// The claims of all jobs that this process leads.
static CLAIMS: Mutex<Vec<Claim>> = Mutex::new(Vec::new());

#[derive(Clone, PartialEq)]
struct Claim {
    run: u64,
    sink: String,
    key_space: String,
    is_owner: bool,
}

impl Claim {
    fn threatens(&self, other: &Claim) -> bool {
        self.is_owner && self.run == other.run && other.key_space.starts_with(&self.key_space)
    }
}

/// Lists a claim until it is dropped.
struct Entry(Claim);

impl Drop for Entry {
    fn drop(&mut self) {
        CLAIMS.lock().retain(|claim| *claim != self.0);
    }
}

/// Lists the keys of a sink for the others of its run, unless one would delete those of another.
pub(super) fn enter(
    context: &LockContext<'_>,
    key_space: String,
    is_owner: bool,
) -> Result<OutputLock> {
    let new = Claim { run: context.run().id, sink: context.name().to_owned(), key_space, is_owner };
    let mut claims = CLAIMS.lock();

    let conflict = claims
        .iter()
        .flat_map(|known| [(known, &new), (&new, known)])
        .find(|(one, other)| one.threatens(other));
    if let Some((owner, other)) = conflict {
        return Err(Error::user(format_args!(
            "the sink '{}' owns {}, and would delete the keys of '{}' in {}; give them prefixes that don't overlap, or remove {OWNS_TABLE}",
            owner.sink, owner.key_space, other.sink, other.key_space
        )));
    }

    claims.push(new.clone());
    Ok(Box::new(Entry(new)))
}
