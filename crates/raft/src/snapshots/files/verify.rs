use std::path::Path;

use catga_host::Files;
use catga_journal::FileReport;

use super::{SnapshotError, names, read};
use crate::storage::log::purged;

/// Verifies every snapshot in `dir` without changing it.
pub(crate) fn verify_snapshots(files: &dyn Files, dir: &Path) -> Vec<FileReport> {
    let names = match names(files, dir) {
        Ok(names) => names,
        Err(error) => return vec![FileReport::new(dir.to_owned(), Err(error))],
    };
    let report = |name: &String| {
        let path = dir.join(name);
        let found = read(files, &path).map(|found| {
            let upto = found.snapshot.upto;
            let members = &found.meta.last_membership;
            let voters = members.membership().voter_ids().count();
            format!("entry {}, voters: {voters}", upto.map_or(0, |upto| upto.index))
        });
        FileReport::new(path, found)
    };
    names.iter().map(report).collect()
}

/// Reports if no snapshot in `dir` covers the purged entries of `log`. An unreadable log is
/// reported by `verify_log`.
pub(crate) fn verify_log_continues(
    files: &dyn Files,
    log: &Path,
    dir: &Path,
) -> Option<FileReport> {
    let purged = purged(files, log)?;
    let names = names(files, dir).ok()?;
    let covers_purged = |name: &String| {
        read(files, &dir.join(name)).is_ok_and(|found| found.meta.last_log_id >= Some(purged))
    };
    let missing = SnapshotError::Missing { dir: dir.to_owned(), purged: purged.index };
    (!names.iter().any(covers_purged))
        .then(|| FileReport::new(dir.to_owned(), Err::<String, _>(missing)))
}
