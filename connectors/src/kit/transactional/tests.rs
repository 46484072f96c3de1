//! Tests of two-phase commit with a database in memory.

use super::*;
use crate::kit::testing::{Attempt, Writing, write_all};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidegate_engine::error::Error;
use tidegate_engine::sync::{Mutex, MutexGuard};

#[derive(Default)]
struct Database {
    rows: Vec<u32>,
    /// The rows of each transaction, and `true` if it was pre-committed.
    open: BTreeMap<String, (Vec<u32>, bool)>,
}

#[derive(Clone, Default)]
struct Table(Arc<Mutex<Database>>);

impl Table {
    fn database(&self) -> MutexGuard<'_, Database> {
        self.0.lock()
    }

    fn rows(&self) -> Vec<u32> {
        self.database().rows.clone()
    }

    fn open(&self) -> Vec<String> {
        self.database().open.keys().cloned().collect()
    }
}

impl TransactionalSink<u32> for Table {
    type Transaction = String;

    fn begin_transaction(&mut self, id: TransactionId) -> Result<String> {
        let name = id.to_string();
        let old = self.database().open.insert(name.clone(), Default::default());
        assert!(old.is_none(), "{name} is open");
        Ok(name)
    }

    fn write(&mut self, name: &mut String, row: u32) -> Result {
        if row == 13 {
            return Err(Error::external("13 brings bad luck"));
        }
        let mut database = self.database();
        let open = database.open.get_mut(name).expect("it is open");
        assert!(!open.1, "written after the pre-commit");
        open.0.push(row);
        Ok(())
    }

    fn pre_commit(&mut self, name: &mut String) -> Result {
        let mut database = self.database();
        let (rows, pre_committed) = database.open.get_mut(name).expect("it is open");
        if rows.contains(&14) {
            return Err(Error::external("14 is refused"));
        }
        *pre_committed = true;
        Ok(())
    }

    fn commit(&mut self, name: String) -> Result {
        let mut database = self.database();
        if let Some((rows, pre_committed)) = database.open.remove(&name) {
            assert!(pre_committed, "{name} is not pre-committed");
            database.rows.extend(rows);
        }
        Ok(())
    }

    fn abort(&mut self, name: String) -> Result {
        let (_, pre_committed) = self.database().open.remove(&name).expect("it is open");
        assert!(!pre_committed, "{name} may be covered");
        Ok(())
    }

    fn recover(&mut self, pre_committed: Vec<String>) -> Result {
        for name in pre_committed {
            self.commit(name)?;
        }
        self.database().open.clear();
        Ok(())
    }
}

#[test]
fn without_checkpoints_the_end_of_the_input_commits() {
    let table = Table::default();
    write_all(&Transactional::new(table.clone()), 1, 20..5000).unwrap();
    assert_eq!(table.rows(), (20..5000).collect::<Vec<_>>());
    let error = write_all(&Transactional::new(table.clone()), 1, 12..14).unwrap_err();
    assert_eq!(error.to_string(), "13 brings bad luck");
    assert_eq!((table.rows().len(), table.open()), (4980, vec![]), "it was aborted");
}

#[test]
fn without_checkpoints_a_transaction_whose_pre_commit_fails_is_aborted() {
    let table = Table::default();
    let error = write_all(&Transactional::new(table.clone()), 1, [14]).unwrap_err();
    assert_eq!(error.to_string(), "14 is refused");
    assert_eq!((table.rows(), table.open()), (vec![], vec![]));
}

/// Counts its commits.
#[derive(Clone, Default)]
struct Commits(Arc<Mutex<u32>>);

impl TransactionalSink<u32> for Commits {
    type Transaction = ();

    fn begin_transaction(&mut self, _: TransactionId) -> Result {
        Ok(())
    }

    fn write(&mut self, _: &mut (), _: u32) -> Result {
        Ok(())
    }

    fn pre_commit(&mut self, _: &mut ()) -> Result {
        Ok(())
    }

    fn commit(&mut self, _: ()) -> Result {
        *self.0.lock() += 1;
        Ok(())
    }

    fn abort(&mut self, _: ()) -> Result {
        Ok(())
    }
}

#[test]
fn a_transaction_without_content_is_committed_too() {
    let commits = Commits::default();
    let sink = Transactional::new(commits.clone());
    let mut writing = Writing::begin(&sink, 0, 1, &Attempt::first()).unwrap();
    writing.write(1).unwrap();
    let committable = writing.prepare::<u32>(1).unwrap();
    assert!(!committable.is_empty(), "the engine would ignore it");
    writing.commit::<u32>(committable.clone(), true).unwrap();
    Sink::<u32>::recover(&sink, Some(vec![committable])).unwrap();
    assert_eq!(*commits.0.lock(), 2);
}

#[test]
fn a_complete_checkpoint_commits_its_transaction_even_in_a_later_attempt() {
    let table = Table::default();
    let sink = Transactional::new(table.clone());
    let mut writing = Writing::begin(&sink, 0, 1, &Attempt::first()).unwrap();
    assert_eq!(writing.prepare::<u32>(1).unwrap(), [0; 0], "nothing was written");
    writing.write(1).unwrap();
    let second = writing.prepare::<u32>(2).unwrap();
    writing.write(2).unwrap();
    let third = writing.prepare::<u32>(3).unwrap();
    assert_eq!(
        (table.rows(), table.open()),
        (vec![], vec!["0-0-0".to_owned(), "0-0-1".to_owned()])
    );
    writing.commit::<u32>(second.clone(), false).unwrap();
    assert_eq!(table.rows(), [1]);
    writing.write(3).unwrap();
    writing.flush::<u32>().unwrap();
    drop(writing);
    assert_eq!(table.open(), ["0-0-1"], "no checkpoint can cover the other one: it is aborted");
    // The second was committed, but the checkpoint doesn't know it.
    Sink::<u32>::recover(&sink, Some(vec![second, third])).unwrap();
    assert_eq!(table.rows(), [1, 2]);
    let mut writing = Writing::begin(&sink, 0, 1, &Attempt::after(3, vec![])).unwrap();
    writing.write(3).unwrap();
    writing.close::<u32>().unwrap();
    let last = writing.prepare::<u32>(4).unwrap();
    assert_eq!(table.open(), ["0-3-0"]);
    writing.commit::<u32>(last, true).unwrap();
    assert_eq!(table.rows(), [1, 2, 3]);
    drop(writing);
    Sink::<u32>::recover(&sink, None).unwrap();
    assert_eq!((table.rows(), table.open()), (vec![1, 2, 3], vec![]));
}
