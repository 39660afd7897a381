use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use super::fuzz_run::FuzzRun;

/// Total counts of all runs, as in `docs/reference/guarantees.md`.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Counts {
    /// Number of targets at the last run.
    targets: u64,
    inputs: u64,
    seconds: u64,
}

/// Adds the result of a target to the counts in `file`, or creates the file.
pub(super) fn add(file: &Path, targets: usize, run: &FuzzRun) -> Result<()> {
    let named = || file.display().to_string();
    let mut counts: Counts = match fs::read(file) {
        Ok(text) => serde_json::from_slice(&text).with_context(named)?,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Counts::default(),
        Err(error) => return Err(error).with_context(named),
    };
    counts.targets = targets as u64;
    counts.inputs += run.tried;
    counts.seconds += run.took.as_secs();
    let text = serde_json::to_string_pretty(&counts).context("cannot encode the counts")?;
    fs::write(file, text + "\n").with_context(named)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn counts_add_up_over_runs() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join("fuzz.json");
        let run = |tried| FuzzRun {
            tried,
            took: Duration::from_secs(3),
            found: None,
            said: String::new(),
        };
        add(&file, 40, &run(10)).expect("added");
        add(&file, 41, &run(5)).expect("added");
        let counts: Counts =
            serde_json::from_slice(&fs::read(&file).expect("there")).expect("as it was written");
        assert_eq!(counts, Counts { targets: 41, inputs: 15, seconds: 6 });
    }
}
