//! Crashes of a server that syncs.

use std::sync::Arc;
use std::time::Duration;

use catga_core::Offset;
use catga_host::{Host, timeout};
use catga_journal::Watermark;
use futures_util::TryStreamExt;
use tokio::sync::oneshot;

use super::subject::{ends, expect, record};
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

async fn write_until_error(tape: Arc<dyn Tape>, acknowledged: Arc<Watermark>) -> WriteError {
    loop {
        let before = acknowledged.get().0;
        let (first, last) = (before + 1, before + RECORDS_PER_WRITE);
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
