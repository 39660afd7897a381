//! Tests the findings, time limits, crash detection and safe mode of the supervisor.

use std::future::pending;
use std::mem::forget;
use std::pin::pin;

use catga_host::TokioHost;
use futures_util::FutureExt;
use tokio::time::advance;

use super::*;

const LIMIT: Duration = Duration::from_secs(300);
const STALL_WAIT: Duration = Duration::from_secs(30);

fn start(dir: Option<&Path>) -> Arc<Supervisor> {
    Supervisor::start(Arc::new(TokioHost::current()), dir, STALL_WAIT, false, Arc::default())
}

fn codes(supervisor: &Supervisor) -> Vec<&'static str> {
    supervisor.findings().iter().map(|finding| finding.code).collect()
}

/// Simulates a process that crashes during its attempts at `items`, by leaking the attempts. Returns the items whose
/// attempts were allowed to begin.
fn crash_during(dir: &Path, items: &[&'static str]) -> Vec<&'static str> {
    let work = start(Some(dir)).work(WorkKind::Send, "mail");
    items.iter().copied().filter(|item| work.begin(item).map(forget).is_ok()).collect()
}

#[tokio::test(start_paused = true)]
async fn due_work_is_a_finding_until_it_advances() {
    let supervisor = start(None);
    let work = supervisor.work(WorkKind::Subscriber, "mail");
    advance(STALL_WAIT * 2).await;
    work.set_waiting(true);
    assert_eq!(codes(&supervisor), [""; 0], "idle time does not count");
    advance(STALL_WAIT).await;
    work.set_waiting(true);
    assert_eq!(codes(&supervisor), ["work-stalled"]);
    assert_eq!(supervisor.findings()[0].parameters["name"], "mail");
    work.advanced();
    assert_eq!(codes(&supervisor), [""; 0]);
    advance(STALL_WAIT).await;
    drop(work);
    assert_eq!(codes(&supervisor), [""; 0], "it has moved to another node");
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_a_finding_from_its_second_failure() {
    let supervisor = start(None);
    let work = supervisor.work(WorkKind::Table, "sales");
    work.failed(&"refused");
    assert_eq!(codes(&supervisor), [""; 0]);
    work.failed(&"refused");
    assert_eq!(codes(&supervisor), ["work-failing"]);
    work.recovered();
    assert_eq!(codes(&supervisor), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn an_attempt_ends_at_its_limit_or_its_panic() {
    let work = start(None).work(WorkKind::Saga, "trip");
    assert_eq!(work.attempt(1, LIMIT, pending::<()>()).await, Err(Interrupted::TimedOut(LIMIT)));
    let panicked: Result<(), _> = work.attempt(1, LIMIT, async { panic!("no seat") }).await;
    assert_eq!(panicked, Err(Interrupted::Panicked("no seat".to_owned())));
}

#[tokio::test]
async fn an_item_that_ends_each_process_is_refused_until_it_is_retried() {
    let dir = tempfile::tempdir().expect("a directory");
    for _ in 0..5 {
        assert_eq!(crash_during(dir.path(), &["bad"]), ["bad"]);
    }
    assert_eq!(crash_during(dir.path(), &["bad", "good"]), ["good"]);
    let work = start(Some(dir.path())).work(WorkKind::Send, "mail");
    assert_eq!(work.begin("bad").err(), Some(Interrupted::Crashed(4)), "the verdict was not lost");
    assert!(work.begin("bad").is_ok());
}

#[tokio::test]
async fn suspects_run_alone_so_that_the_innocent_are_cleared() {
    let dir = tempfile::tempdir().expect("a directory");
    for _ in 0..3 {
        crash_during(dir.path(), &["bad", "good"]);
    }
    let work = start(Some(dir.path())).work(WorkKind::Send, "mail");
    assert_eq!(work.attempt("good", LIMIT, async {}).now_or_never(), Some(Ok(())));
    let mut bad = Box::pin(work.attempt("bad", LIMIT, pending::<()>()));
    assert_eq!(bad.as_mut().now_or_never(), None);
    forget(bad);
    assert_eq!(crash_during(dir.path(), &["bad", "good"]), ["bad", "good"]);
    assert_eq!(crash_during(dir.path(), &["bad", "good"]), ["good"]);

    let dir = tempfile::tempdir().expect("a directory");
    for _ in 0..3 {
        crash_during(dir.path(), &["bad", "good"]);
    }
    let work = start(Some(dir.path())).work(WorkKind::Send, "mail");
    let mut bad = pin!(work.attempt("bad", LIMIT, pending::<()>()));
    assert_eq!(bad.as_mut().now_or_never(), None);
    assert_eq!(work.attempt("good", LIMIT, async {}).now_or_never(), None);
    assert_eq!(work.attempt("new", LIMIT, async {}).now_or_never(), Some(Ok(())));
}

#[tokio::test(start_paused = true)]
async fn a_suspect_that_runs_for_long_lets_the_next_one_begin() {
    let dir = tempfile::tempdir().expect("a directory");
    for _ in 0..3 {
        crash_during(dir.path(), &["long", "short"]);
    }
    let work = start(Some(dir.path())).work(WorkKind::Send, "mail");
    tokio::select! {
        biased;
        _ = work.attempt("long", LIMIT, pending::<()>()) => panic!("the other has waited for its end"),
        short = work.attempt("short", LIMIT, async {}) => assert_eq!(short, Ok(())),
    }
}

#[tokio::test]
async fn nothing_is_written_after_an_orderly_stop() {
    let dir = tempfile::tempdir().expect("a directory");
    crash_during(dir.path(), &["one"]);
    start(Some(dir.path())).stop();
    crash_during(dir.path(), &["one"]);
    assert_eq!(std::fs::read(dir.path().join("attempts")).expect("the marker"), b"");
}

#[tokio::test(start_paused = true)]
async fn safe_mode_stops_jobs_and_no_folds() {
    let supervisor =
        Supervisor::start(Arc::new(TokioHost::current()), None, STALL_WAIT, true, Arc::default());
    let attempt = |kind| supervisor.work(kind, "a").attempt(1, LIMIT, async {}).now_or_never();
    assert_eq!((attempt(WorkKind::Send), attempt(WorkKind::Table)), (None, Some(Ok(()))));
    assert_eq!(codes(&supervisor), ["jobs-held"]);
}
