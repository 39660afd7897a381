use tokio::runtime::{Builder, Handle, Runtime};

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
        "`block_on` cannot run in an asynchronous test: await the future, with `when_async` in place of \
         `when`"
    );
    paused_runtime().block_on(future)
}

/// A runtime of one thread with a virtual clock.
pub(crate) fn paused_runtime() -> Runtime {
    let built = Builder::new_current_thread().enable_all().start_paused(true).build();
    built.expect("the operating system can create a runtime")
}
