//! Removes old snapshots by the table's rules, and then the files that only they had. A kill in between leaves orphans.

use super::catalog::Catalog;
use super::history::{History, Snapshot};
use super::store::in_parallel;
use super::table::Table;
use crate::kit::failpoints::failpoint;
use iceberg::spec::ManifestFile;
use serde_json::json;
use std::collections::{HashMap, HashSet};
use tidegate_engine::clock::Clock;
use tidegate_engine::error::Result;
use tidegate_engine::sync::Mutex;

/// The property that turns expiry on, unless the program decides.
pub(super) const EXPIRES: &str = "tidegate.expire-snapshots";

const DEFAULT_MAX_AGE_MILLIS: i64 = 5 * 24 * 3_600_000;
/// For new tables. With a snapshot each minute, five days would exceed the 5 MB that some catalogs allow.
pub(super) const NEW_MAX_AGE_MILLIS: i64 = 3 * 24 * 3_600_000;

/// Expiry is a commit of its own, so it waits until one in so many snapshots is due.
const DUE_SHARE: usize = 25;
/// Bounds the time of one round.
const MAX_EXPIRED: usize = 200;
/// With more snapshots to compare, the files are left to the removal of orphans.
const MAX_WITNESSES: usize = 10_000;

/// Expires the snapshots of `history` that are due, and returns their number.
pub(super) fn expire(catalog: &mut Catalog, table: &Table, history: &History) -> Result<usize> {
    let mut expired = due_snapshots(history, Clock::System.now().0);
    if expired.len() < (history.snapshots.len() / DUE_SHARE).clamp(1, MAX_EXPIRED) {
        return Ok(0);
    }
    expired.truncate(MAX_EXPIRED);

    let same_refs = history.refs.iter().map(|(name, reference)| {
        json!({ "type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": reference.snapshot_id })
    });
    // Older catalogs take only one id in each update.
    let updates = expired.iter().map(
        |snapshot| json!({ "action": "remove-snapshots", "snapshot-ids": [snapshot.snapshot_id] }),
    );

    let is_expired = |id| expired.iter().any(|snapshot| snapshot.snapshot_id == id);
    let statistics: Vec<_> =
        history.statistics().filter(|(file, _)| is_expired(file.snapshot_id)).collect();
    let of_statistics = statistics
        .iter()
        .map(|(file, action)| json!({ "action": action, "snapshot-id": file.snapshot_id }));

    failpoint!("iceberg::before_expiry");
    let answer =
        catalog.commit(table, same_refs.collect(), of_statistics.chain(updates).collect())?;
    let Some(kept) = answer.filter(|kept| kept.position_of_current().is_some()) else {
        return Ok(0);
    };
    failpoint!("iceberg::after_expiry");

    let is_kept = |url: &String| kept.statistics().any(|(file, _)| file.statistics_path == *url);
    let described = statistics.iter().map(|(file, _)| file.statistics_path.clone());
    table.store.discard(&described.filter(|url| !is_kept(url)).collect::<Vec<_>>());

    expired.retain(|snapshot| kept.get(snapshot.snapshot_id).is_none());
    let witnesses = witnesses(history, &expired, &kept);
    if witnesses.len() <= MAX_WITNESSES {
        delete_files(table, &expired, &witnesses)?;
    } else {
        tracing::warn!(
            "the files of expired snapshots stay in the table {}, as too many others may share them; remove its orphans",
            table.name
        );
    }
    Ok(expired.len())
}

/// Returns the snapshots that no rule keeps, oldest first. Tags and branches themselves never expire here.
fn due_snapshots(history: &History, now: i64) -> Vec<&Snapshot> {
    // Without garbage collection, the files may belong to another table.
    let is_shared = history
        .properties
        .get("gc.enabled")
        .is_some_and(|value| !value.eq_ignore_ascii_case("true"));
    if is_shared || !history.refs.contains_key("main") {
        return Vec::new();
    }
    let (Some(max_age), Some(min_count)) = (
        rule(history, "max-snapshot-age-ms", DEFAULT_MAX_AGE_MILLIS),
        rule(history, "min-snapshots-to-keep", 1),
    ) else {
        return Vec::new();
    };
    let age = |snapshot: &Snapshot| now.saturating_sub(snapshot.timestamp_ms);

    let mut is_kept: HashMap<_, _> =
        history.refs.values().map(|reference| (reference.snapshot_id, true)).collect();
    for branch in history.refs.values().filter(|reference| reference.kind == "branch") {
        let mut keeps = true;
        for (nth, snapshot) in history.ancestry(Some(branch.snapshot_id)).enumerate() {
            keeps &= nth < branch.min_snapshots_to_keep.unwrap_or(min_count)
                || age(snapshot) <= branch.max_snapshot_age_ms.unwrap_or(max_age);
            *is_kept.entry(snapshot.snapshot_id).or_default() |= keeps;
        }
    }

    let is_due = |snapshot: &&Snapshot| {
        is_kept.get(&snapshot.snapshot_id).map_or(age(snapshot) > max_age, |is_kept| !is_kept)
    };
    let mut due: Vec<_> = history.snapshots.iter().filter(is_due).collect();
    due.sort_by_key(|snapshot| snapshot.order());
    due
}

/// Returns `None` for a rule that is no number. Its author may have meant to keep more than the default does.
fn rule<T: std::str::FromStr>(history: &History, name: &str, default: T) -> Option<T> {
    let name = format!("history.expire.{name}");
    let value = if history.properties.contains_key(&name) {
        history.property(&name)
    } else {
        Some(default)
    };
    if value.is_none() {
        tracing::warn!(
            "expires no snapshots, because the table's property {name} is no whole number; correct it"
        );
    }
    value
}

/// Returns kept snapshots that together have each file that any kept one shares with an expired one.
fn witnesses<'a>(before: &History, expired: &[&Snapshot], kept: &'a History) -> Vec<&'a Snapshot> {
    let main: HashSet<_> = before.main_branch().map(|snapshot| snapshot.snapshot_id).collect();
    let mut inner: Vec<_> = kept.main_branch().skip(1).collect();
    inner.pop();
    // Another engine may add an old file again.
    let inner = inner
        .into_iter()
        .filter(|snapshot| snapshot.summary.tidegate.is_some())
        .map(|snapshot| snapshot.snapshot_id);

    // The files of an ancestor reach the main branch only through its oldest snapshot. Others may be picked into it anywhere.
    let are_ancestors = expired.iter().all(|snapshot| main.contains(&snapshot.snapshot_id));
    let needless: HashSet<_> = inner.filter(|_| are_ancestors).collect();
    kept.snapshots.iter().filter(|snapshot| !needless.contains(&snapshot.snapshot_id)).collect()
}

fn delete_files(table: &Table, expired: &[&Snapshot], witnesses: &[&Snapshot]) -> Result {
    let kept = manifests_of(table, witnesses)?;
    let mut manifests: Vec<_> = manifests_of(table, expired)?.into_values().collect();
    manifests.retain(|manifest| !kept.contains_key(&manifest.manifest_path));

    let files = Mutex::new(HashSet::new());
    in_parallel(&manifests, |manifest| {
        let entries = table.live_entries(manifest)?;
        files.lock().extend(entries.iter().map(|entry| entry.file_path().to_owned()));
        Ok(())
    })?;

    // Files that were merged into another manifest are in a new one, so the old ones are rarely read.
    let mut files = std::mem::take(&mut *files.lock());
    let mut kept: Vec<_> = kept.into_values().collect();
    kept.sort_by_key(|manifest| manifest.sequence_number);
    while let Some(manifest) = kept.pop().filter(|_| !files.is_empty()) {
        for entry in table.live_entries(&manifest)? {
            files.remove(entry.file_path());
        }
    }

    // A file that was added from another folder may have other readers.
    let folders = [table.data_folder(), table.default_folder("data")].map(|folder| folder + "/");
    let is_own = |url: &&String| folders.iter().any(|folder| url.starts_with(folder));
    let mut urls: Vec<_> = files.iter().filter(is_own).collect();
    urls.extend(manifests.iter().map(|manifest| &manifest.manifest_path));
    urls.extend(expired.iter().map(|snapshot| &snapshot.manifest_list));
    in_parallel(&urls, |url| table.store.delete(url)).map(drop)
}

fn manifests_of(table: &Table, snapshots: &[&Snapshot]) -> Result<HashMap<String, ManifestFile>> {
    let all = Mutex::new(HashMap::new());
    in_parallel(snapshots, |snapshot| {
        let manifests = table.manifests_in(&snapshot.manifest_list)?;
        all.lock().extend(
            manifests.into_iter().map(|manifest| (manifest.manifest_path.clone(), manifest)),
        );
        Ok(())
    })?;
    Ok(std::mem::take(&mut all.lock()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    /// Returns the due ones of the snapshots 1 to 9, which follow each other, at the time 10.
    fn due(properties: Value) -> Vec<i64> {
        let snapshots: Value = (1..10)
            .map(
                |id| json!({ "snapshot-id": id, "parent-snapshot-id": id - 1, "timestamp-ms": id }),
            )
            .collect();
        let refs = json!({
            "main": { "type": "branch", "snapshot-id": 9 },
            "audit": { "type": "branch", "snapshot-id": 5, "min-snapshots-to-keep": 2 },
            "may": { "type": "tag", "snapshot-id": 2 },
        });

        let answer = json!({ "metadata": { "snapshots": snapshots, "refs": refs, "properties": properties } });
        let history = History::parse(answer.to_string().as_bytes()).unwrap();
        due_snapshots(&history, 10).iter().map(|snapshot| snapshot.snapshot_id).collect()
    }

    #[test]
    fn a_snapshot_of_another_engine_is_searched_for_files_that_it_has_added_again() {
        let history_from = |first: i64| {
            let snapshot = |id| {
                let summary = if id == 4 { json!({}) } else { json!({ "tidegate": "" }) };
                json!({ "snapshot-id": id, "parent-snapshot-id": id - 1, "timestamp-ms": id, "summary": summary })
            };
            let snapshots: Value = (first..=6).map(snapshot).collect();
            let answer =
                json!({ "metadata": { "snapshots": snapshots, "current-snapshot-id": 6 } });
            History::parse(answer.to_string().as_bytes()).unwrap()
        };
        let (before, kept) = (history_from(1), history_from(2));

        let searched = witnesses(&before, &[before.get(1).unwrap()], &kept);
        assert_eq!(Vec::from_iter(searched.iter().map(|snapshot| snapshot.snapshot_id)), [2, 4, 6]);
    }

    #[test]
    fn each_rule_keeps_its_snapshots() {
        let (age, count) =
            ("history.expire.max-snapshot-age-ms", "history.expire.min-snapshots-to-keep");

        assert_eq!(due(json!({ age: "2" })), [1, 3, 6, 7]);
        assert_eq!(due(json!({ age: "2", count: "3" })), [1, 3, 6]);
        for keeps_all in [
            json!({}),
            json!({ age: "2", "gc.enabled": "off" }),
            json!({ age: "2", count: "many" }),
        ] {
            assert!(due(keeps_all).is_empty());
        }
    }
}
