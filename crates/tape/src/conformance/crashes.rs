//! Crashes of a server that syncs, and a server that stalls.

use std::sync::Arc;
use std::time::Duration;

use catga_host::{Host, timeout};
use catga_journal::Watermark;
use catga_vocabulary::Offset;
use futures_util::future::join;
use futures_util::{StreamExt, TryStreamExt};
use tokio::sync::oneshot;

use super::subject::{ends, expect, record, write};
use crate::{StoreError, Tape, WriteError};

const RECORDS_PER_WRITE: u64 = 3;

/// Crashes the server of the empty `tape` three times during writes. Checks that acknowledged writes survive, and that
/// other writes are atomic.
///
/// `set_running` kills the server for false, and starts it for true. It may block, if `host` has another thread for its
/// tasks.
///
/// # Panics
/// When a check fails.
pub async fn crash_suite(host: &dyn Host, tape: Arc<dyn Tape>, mut set_running: impl FnMut(bool)) {
    let mut last = 0;
    for _ in 0..3 {
        let acknowledged = Arc::new(Watermark::new(Offset(last)));
        let writing = spawn(host, write_until_error(tape.clone(), acknowledged.clone()));
        let reading = spawn(host, tape.read(last).try_for_each(async |_| Ok(())));
        let busy = timeout(host, Duration::from_secs(30), acknowledged.reach(Offset(last + 90)));
        busy.await.expect("records are written");
        set_running(false);
        let error = writing.await.expect("no panic");
        let read = reading.await.expect("no panic");
        assert!(matches!(read, Err(StoreError::Unavailable(_))), "tape 4: {read:?}");
        let while_down = tape.write(1, vec![record(1)]).await;
        let is_rejected =
            matches!(while_down, Err(WriteError::Rejected(StoreError::Unavailable(_))));
        assert!(is_rejected, "tape 3: {while_down:?}");

        set_running(true);
        last = ends(&*tape).await.1;
        let acknowledged = acknowledged.get().0;
        let may_be_stored =
            matches!(error, WriteError::Unknown(_)) && last == acknowledged + RECORDS_PER_WRITE;
        assert!(
            last == acknowledged || may_be_stored,
            "tape 5: it ends at {last}, and {acknowledged} was acknowledged before {error:?}"
        );
    }
    expect(&mut tape.read(0), 1, last).await;
}

/// Suspends the server of the empty `tape`. Checks that a write and a reader end, and that the write counts at most once.
///
/// `set_running` suspends the server for false, and resumes it for true.
///
/// # Panics
/// When a check fails.
pub async fn stall_suite(tape: &dyn Tape, mut set_running: impl FnMut(bool)) {
    let mut records = tape.read(0);
    write(tape, 1, 1).await;
    expect(&mut records, 1, 1).await;
    set_running(false);
    let (written, read) = join(tape.write(2, vec![record(2)]), records.next()).await;
    assert!(matches!(written, Err(WriteError::Unknown(_))), "tape 3: {written:?}");
    assert!(matches!(read, Some(Err(StoreError::Unavailable(_)))), "tape 6: {read:?}");
    set_running(true);
    let repeated = tape.write(2, vec![record(2)]).await;
    assert!(matches!(repeated, Ok(()) | Err(WriteError::Taken)), "tape 2: {repeated:?}");
    assert_eq!(ends(tape).await, (1, 2), "tape 3: the record is stored once");
}

async fn write_until_error(tape: Arc<dyn Tape>, acknowledged: Arc<Watermark>) -> WriteError {
    loop {
        let before = acknowledged.get().0;
        let first = before + 1;
        let last = before + RECORDS_PER_WRITE;
        match tape.write(first, (first..=last).map(record).collect()).await {
            Ok(()) => acknowledged.advance(Offset(last)),
            Err(error) => return error,
        }
    }
}

fn spawn<T: Send + 'static>(
    host: &dyn Host,
    work: impl Future<Output = T> + Send + 'static,
) -> oneshot::Receiver<T> {
    let (done, result) = oneshot::channel();
    drop(host.spawn("check", Box::pin(async { _ = done.send(work.await) })));
    result
}
