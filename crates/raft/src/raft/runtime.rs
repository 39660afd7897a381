//! The tasks, timers, channels and random numbers that openraft uses. A seed goes in, and decides the whole run.

use std::io;
use std::time::Duration;

use catga_host::BoxFuture;
use openraft_rt::deterministic_rng::DeterministicRng;
use openraft_rt::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime;
use tokio::task::JoinHandle;

use crate::{FifoWatch, Tasks};

type Inner = DeterministicRng<TokioRuntime>;

/// A moment on the clock of [`Rt`].
pub(crate) type Now = <Rt as AsyncRuntime>::Instant;

/// The runtime of openraft: tokio, made deterministic.
///
/// Random numbers derive from the seed of [`seeded`](Self::seeded), and tasks that wait are woken in FIFO order. So
/// one seed decides a whole run on a paused clock, and production runs the same code.
///
/// Spawn tasks and open logs inside [`seeded`](Self::seeded) only; tasks inherit the seed.
#[derive(Debug)]
pub struct Rt(Inner);

impl Rt {
    /// Runs `future` with random numbers derived from `seed`.
    pub fn seeded<F: Future>(seed: u64, future: F) -> impl Future<Output = F::Output> {
        Inner::scope(seed, future)
    }
}

impl AsyncRuntime for Rt {
    type JoinError = <Inner as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <Inner as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <Inner as AsyncRuntime>::Sleep;
    type Instant = <Inner as AsyncRuntime>::Instant;
    type TimeoutError = <Inner as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <Inner as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <Inner as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <Inner as AsyncRuntime>::Mpsc;
    type Watch = FifoWatch;
    type Oneshot = <Inner as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <Inner as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        spawn_boxed(Box::pin(future))
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        Inner::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        Inner::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        duration: Duration,
        future: F,
    ) -> Self::Timeout<R, F> {
        Inner::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Inner::timeout_at(deadline, future)
    }

    fn is_panic(join_error: &Self::JoinError) -> bool {
        Inner::is_panic(join_error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Inner::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(Inner::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }

    fn spawn_blocking<F, T>(f: F) -> impl Future<Output = Result<T, io::Error>> + Send
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        Inner::spawn_blocking(f)
    }
}

/// Takes a box, since tokio compiles its tasks once for each type of future.
fn spawn_boxed<T: Send + 'static>(future: BoxFuture<'static, T>) -> JoinHandle<T> {
    let Some(tasks) = Tasks::current() else {
        return Inner::spawn(future);
    };
    let task = Inner::spawn(tasks.enter(future));
    tasks.add(task.abort_handle());
    task
}

#[cfg(test)]
mod tests {
    use openraft_rt::testing::Suite;

    use super::*;

    #[test]
    fn passes_openraft_runtime_suite() {
        // The rest of the suite needs a seed from outside; this part brings its own.
        Suite::test_all_on(&mut Rt::new(1));
    }
}
