use std::pin::{Pin, pin};

use tokio::runtime::{Builder, Handle};

/// Runs `future` to its end in a test that is not asynchronous.
///
/// Its clock is virtual: sleeps and timeouts end at once, in the right order.
///
/// # Panics
/// If it is called in an asynchronous test: await the future there.
#[track_caller]
pub fn block_on<F: Future>(future: F) -> F::Output {
    assert!(
        Handle::try_current().is_err(),
        "`block_on` cannot run in an asynchronous test: use `#[test]`, or await the future, with `when_async` \
         in place of `when`"
    );
    let mut output = None;
    // Boxed before the block, which would hold it twice.
    let future = Box::pin(future);
    run_paused(pin!(async { output = Some(future.await) }));
    output.expect("the future has ended")
}

/// Runs `future` on one thread with a virtual clock. Not generic, since each test would compile tokio's scheduler.
fn run_paused(future: Pin<&mut dyn Future<Output = ()>>) {
    let built = Builder::new_current_thread().enable_all().start_paused(true).build();
    built.expect("the operating system can create a runtime").block_on(future);
}
