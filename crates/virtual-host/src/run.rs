use std::pin::Pin;
use std::sync::Arc;

use tokio::runtime::Handle;

use crate::VirtualHost;
use crate::blocking::block_on;

/// Runs `test` on its own machine with virtual clocks. `seed` determines its random numbers.
///
/// The same seed gives the same run, as far as the program uses only the [`Host`](catga_host::Host): ids,
/// incarnations, delays, the order of timers and the disk are the same. Other sources may differ between
/// runs, such as the iteration order of a `HashMap` or the branch that `tokio::select!` polls first. Then
/// the [hashes](crate::Trace::hash) of the [traces](VirtualHost::trace) differ.
///
/// ```
/// use std::time::Duration;
///
/// use catga_virtual_host::{run, time};
///
/// run(7, async |host| {
///     host.set_wall(time("2026-12-31T23:59:59Z"));
///     host.advance(Duration::from_secs(86_401)).await; // at once
///     assert_eq!(host.wall(), time("2027-01-02T00:00:00Z"));
/// });
/// ```
///
/// # Panics
/// If `test` panics; the seed is then printed to stderr. Or in an asynchronous test.
#[track_caller]
pub fn run<T>(seed: u64, test: impl AsyncFnOnce(Arc<VirtualHost>) -> T) -> T {
    run_boxed(seed, Box::pin(async move { test(VirtualHost::new(seed)).await }))
}

/// Compiled once for all tests that return a `T`.
#[track_caller]
fn run_boxed<T>(seed: u64, test: Pin<Box<dyn Future<Output = T> + '_>>) -> T {
    assert!(
        Handle::try_current().is_err(),
        "`run` creates its own runtime: call it in a plain `#[test]`, or use \
         `VirtualHost::new` in a `#[tokio::test(start_paused = true)]`"
    );
    let _on_panic = PrintSeed(seed);
    block_on(test)
}

/// Prints the seed after a panic, so that the run can be repeated.
struct PrintSeed(u64);

impl Drop for PrintSeed {
    #[allow(clippy::print_stderr, reason = "a failed test is read there")]
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the seed of this run is {}", self.0);
        }
    }
}
