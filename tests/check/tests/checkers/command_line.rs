use std::fs;
use std::path::Path;
use std::process::Command;

use catga_check::{HISTORY, JOURNAL_PREFIX, RunData};
use serde::Serialize;

use super::reference_service::correct_run;

pub(crate) fn lines<T: Serialize>(all: impl IntoIterator<Item = T>) -> String {
    let line = |one| serde_json::to_string(&one).expect("it is written") + "\n";
    all.into_iter().map(line).collect()
}

fn write(run: &RunData, dir: &Path) {
    fs::write(dir.join(HISTORY), lines(run.history.operations())).expect("written");
    for journal in &run.journals {
        let name = format!("{JOURNAL_PREFIX}{}.jsonl", journal.node);
        fs::write(dir.join(name), lines(&journal.records)).expect("written");
    }
}

/// Runs the program and returns its exit code and output.
fn check(dir: &Path) -> (Option<i32>, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_catga-check")).arg(dir).output().expect("it runs");
    let said = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&said).into_owned())
}

#[test]
fn exit_code_reports_the_verdict() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    let (code, said) = check(dir);
    assert!(code == Some(3) && said.contains("the history is missing"), "{said}");
    let mut run = correct_run(3, 6, 400);
    write(&run, dir);
    let (code, said) = check(dir);
    assert!(code == Some(0) && said.contains("3 journals"), "{said}");
    let answered = run.history.operations().find(|it| it.is_answered()).expect("some").number;
    run.history.get_mut(answered).expect("the same").position = None;
    write(&run, dir);
    let (code, said) = check(dir);
    assert!(code == Some(1) && said.contains("VIOLATED"), "{said}");
    fs::write(dir.join(HISTORY), "{\"what\": 1}\n").expect("written");
    let (code, said) = check(dir);
    assert!(code == Some(3) && said.contains("line 1"), "{said}");
}
