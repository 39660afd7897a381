use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use super::{MachineCheck, Severity};

/// 2026-01-01, in seconds since the Unix epoch: no node ran before that.
const EARLIEST: Duration = Duration::from_secs(1_767_225_600);

/// Clocks that are synchronised by NTP differ by less.
const TOLERANCE: Duration = Duration::from_secs(60);

pub(super) fn check(dir: &Path) -> MachineCheck {
    evaluate(SystemTime::now(), newest(dir))
}

fn evaluate(now: SystemTime, newest: Option<SystemTime>) -> MachineCheck {
    let since_epoch = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let time = jiff::Timestamp::try_from(now)
        .map_or_else(|_| "(out of range)".to_owned(), |now| format!("{now:.0}"));
    let why = "set the clock, because certificates and the times of events depend on it";
    let behind = newest.and_then(|newest| newest.duration_since(now).ok()).unwrap_or_default();
    let (severity, found) = if since_epoch < EARLIEST {
        (Severity::Error, format!("the system time {time} is in the past: {why}"))
    } else if behind > TOLERANCE {
        let behind = Duration::from_secs(behind.as_secs());
        (
            Severity::Warning,
            format!("the system time {time} is {behind:?} behind the newest data file: {why}"),
        )
    } else {
        (Severity::Good, time)
    };
    MachineCheck::new("clock", severity, found)
}

/// The last modification time of a file in `dir` or its subdirectories.
fn newest(dir: &Path) -> Option<SystemTime> {
    let entries = |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten();
    let below = entries(dir).flat_map(|entry| entries(&entry.path()));
    let written = |entry: fs::DirEntry| entry.metadata().ok()?.modified().ok();
    entries(dir).chain(below).filter_map(written).max()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_unset_or_behind_the_data_is_reported() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(newest(dir.path()), None);
        fs::create_dir(dir.path().join("log")).expect("made");
        fs::write(dir.path().join("log/1"), "").expect("written");
        let now = newest(dir.path()).expect("a file");
        assert_eq!(evaluate(now, Some(now)).severity, Severity::Good);
        let behind = evaluate(now - Duration::from_secs(7200), Some(now));
        assert!(behind.severity == Severity::Warning && behind.found.contains("7200s"), "{behind}");
        let unset = evaluate(SystemTime::UNIX_EPOCH, None);
        assert!(unset.severity == Severity::Error && unset.found.contains("1970-01-01"), "{unset}");
        for check in [behind, unset] {
            assert!(
                !check.found.contains("keys"),
                "the journal has its own time for keys: {check}"
            );
        }
    }
}
