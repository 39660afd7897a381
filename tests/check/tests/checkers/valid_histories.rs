use std::fs;

use catga_check::{HISTORY, History, JOURNAL_PREFIX, Outcome, Recorder, RunData, Status};

use super::reference_service::correct_run;

fn all_pass(run: &RunData, what: &str) {
    for (name, verdict) in run.check() {
        assert!(verdict.is_pass(), "{what}, {name}: {verdict} {:?}", verdict.findings());
    }
}

#[test]
fn checkers_pass_a_correct_service() {
    let mut counts = [0; 5];
    for seed in 0..100 {
        let clients = 1 + usize::try_from(seed % 12).expect("it is small");
        let mut run = correct_run(seed, clients, 600);
        all_pass(&run, &format!("seed {seed}"));
        for operation in run.history.operations() {
            let shown = operation.shown().map(|shown| shown.status);
            counts[0] += usize::from(operation.outcome == Outcome::Unknown);
            counts[1] += usize::from(operation.outcome == Outcome::NotExecuted);
            counts[2] += usize::from(operation.rejection().is_some());
            counts[3] += usize::from(operation.attempt > 1);
            counts[4] += usize::from(shown == Some(Status::Cancelled));
        }
        // Without journals the checkers know less and must not report false positives.
        run.journals.clear();
        all_pass(&run, &format!("seed {seed} without journals"));
    }
    assert!(counts.iter().all(|count| *count > 300), "{counts:?}");
}

#[test]
fn history_is_read_back_even_if_the_last_line_is_incomplete() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join(HISTORY);
    let (run, recorder) = (correct_run(1, 4, 200), Recorder::create(&path).expect("a file"));
    let mut expected = History::default();
    for operation in run.history.operations() {
        let sent = recorder.invoke(operation.clone()).expect("noted");
        assert!(sent.outcome == Outcome::Unknown && sent.position.is_none());
        let (outcome, position) = (operation.outcome.clone(), operation.position);
        let mut heard = catga_check::Operation { outcome, position, ..sent };
        recorder.returned(&mut heard).expect("noted");
        expected.push(heard);
    }
    let text = fs::read_to_string(&path).expect("a history");
    assert_eq!(History::read(&text).expect("it is one"), expected);
    let torn = History::read(&text[..text.len() - 9]).expect("it is one");
    assert!(torn.is_truncated && torn.len() == expected.len());
    let last = torn.operations().last().expect("some");
    assert_eq!(last.outcome, Outcome::Unknown, "its return was not recorded");
    let broken = text.replacen("\"client\"", "\"", 1);
    assert_eq!(History::read(&broken).expect_err("the line is invalid").line, 1);
    fs::write(dir.path().join(format!("{JOURNAL_PREFIX}node1.jsonl")), "").expect("written");
    let read = RunData::read(&[dir.path().to_owned()]).expect("a run");
    assert_eq!((read.history, read.journals.len()), (expected, 1));
}
