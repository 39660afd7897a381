//! Guards the program's calls to external systems with a timeout, retries, a circuit breaker and limits.
//!
//! A service gets a guard by name, as in `n.outside("bank")`, and wraps each call to the bank in [`Outside::call`].
//! When the bank is down, the guard stops calling it, and the node postpones the work that needs it.
//!
//! This file has the guard and its settings. The other modules, in reading order:
//! - [`call`] takes one call through all protections.
//! - [`dependency`] has the state of one external system. All guards with the same name share that state.
//! - [`breaker`] is the state machine of the circuit breaker.
//! - [`rate`] is the rate limit.
//! - [`error`] has the error of a call.
//! - [`registry`] has all external systems of a node.
//! - [`metrics`] has their counters and gauges.

mod breaker;
mod call;
mod dependency;
mod error;
mod metrics;
mod part;
mod rate;
mod registry;

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_vocabulary::Retry;

pub use self::breaker::Breaker;
use self::dependency::{Concurrency, Dependency};
pub use self::error::OutsideError;
pub use self::rate::Rate;
pub(crate) use self::registry::Dependencies;

/// The default timeout of one attempt.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// A resilience policy: guards calls to an external system, whose errors have the type `E`.
///
/// Each attempt has a [`timeout`](Self::timeout), and the [`concurrency`](Self::concurrency) is limited.
/// [`retry`](Self::retry), [`breaker`](Self::breaker) and [`rate`](Self::rate) enable the other protections. All
/// policies with one name on one node share their limits, and those with a circuit breaker share that too.
///
/// While the breaker is open or a limit is reached, the node postpones the deliveries, jobs and saga steps that need
/// the system. By default that uses up none of their attempts.
///
/// That includes calls in the messages that such work awaits, but not in tasks that it spawns. A postponed job or step
/// waits in the memory of its node, and still ends at its `expires_after` or `within`. Urgent jobs get their calls
/// first, but leave at least each fifth call to the others.
///
/// ```
/// use catga::prelude::*;
///
/// #[derive(Query, Serialize, Deserialize)]
/// #[query(name = "terms.get", reply = String)]
/// struct GetTerms {}
///
/// struct Shop { archive: Outside<std::io::Error> }
///
/// #[service]
/// impl Shop {
///     async fn terms(&self, _query: GetTerms) -> Answer<String> {
///         Ok(self.archive.call(|| download("terms.txt")).await?)
///     }
/// }
///
/// let is_outage = |error: &std::io::Error| error.kind() != std::io::ErrorKind::NotFound;
/// let builder = Catga::builder()
///     .service(move |n| Shop { archive: n.outside("archive").retry(is_outage).breaker(is_outage) });
/// # async fn download(_: &str) -> std::io::Result<String> { Ok(String::new()) }
/// ```
pub struct Outside<E = Infallible> {
    /// The state that this guard shares with the other guards of its name. The remaining fields are not shared.
    dependency: Arc<Dependency>,
    /// The timeout of each attempt.
    timeout: Duration,
    /// `None` if this guard does not retry.
    retry: Option<RetryPolicy<E>>,
    /// Says which errors count as failures for the circuit breaker. `None` if this guard does not use the breaker.
    is_outage: Option<Predicate<E>>,
}

/// A function of the program that classifies the errors of the external system.
type Predicate<E> = Arc<dyn Fn(&E) -> bool + Send + Sync>;

/// How often a guard retries a call, and after which errors.
struct RetryPolicy<E> {
    settings: Retry,
    is_transient: Predicate<E>,
}

impl<E> Outside<E> {
    /// Creates a guard without a node, for a test that builds a service by hand. It uses the clock of the tokio
    /// runtime of its first call.
    pub fn detached(name: &'static str) -> Self {
        Self::named(&mut Dependencies::default(), name)
    }

    /// Creates a guard with the default settings for the system `name` in `dependencies`.
    pub(crate) fn named(dependencies: &mut Dependencies, name: &'static str) -> Self {
        let dependency = dependencies.named(name);
        Self { dependency, timeout: DEFAULT_TIMEOUT, retry: None, is_outage: None }
    }

    /// Sets the timeout of each attempt, by default 10 s.
    ///
    /// # Panics
    /// If it is zero.
    #[must_use]
    #[track_caller]
    pub fn timeout(self, timeout: Duration) -> Self {
        assert!(!timeout.is_zero(), "the timeout of `{}` must be above zero", self.dependency.name);
        Self { timeout, ..self }
    }

    /// Retries a call after a timeout, and after an error for which `is_transient` is true: 3 attempts, with delays
    /// starting at 2 s. The call must be safe to repeat.
    ///
    /// Within a delivery to a subscriber, a sent command or a saga step, the guard makes only one attempt, since the
    /// node retries that work as a whole.
    #[must_use]
    pub fn retry(self, is_transient: impl Fn(&E) -> bool + Send + Sync + 'static) -> Self {
        self.retry_with(Retry::default(), is_transient)
    }

    /// As [`retry`](Self::retry), with custom settings.
    #[must_use]
    pub fn retry_with(
        self,
        retry: Retry,
        is_transient: impl Fn(&E) -> bool + Send + Sync + 'static,
    ) -> Self {
        let policy = RetryPolicy { settings: retry, is_transient: Arc::new(is_transient) };
        Self { retry: Some(policy), ..self }
    }

    /// Stops calling for 60 s after 5 failures in a row, and then lets one call through to test whether the system is
    /// back. A failure is a timeout, or an error for which `is_outage` is true. Any other error counts as a success for
    /// the breaker.
    #[must_use]
    pub fn breaker(self, is_outage: impl Fn(&E) -> bool + Send + Sync + 'static) -> Self {
        Self { is_outage: Some(Arc::new(is_outage)), ..self }
    }

    /// As [`breaker`](Self::breaker), with custom settings.
    #[must_use]
    pub fn breaker_with(
        self,
        breaker: Breaker,
        is_outage: impl Fn(&E) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.dependency.set_breaker(breaker);
        self.breaker(is_outage)
    }

    /// Limits the rate of attempts on this node. [`Rate::default`] is 100 a second with a burst of 200.
    ///
    /// # Panics
    /// If the rate or its burst is zero.
    #[must_use]
    #[track_caller]
    pub fn rate(self, rate: Rate) -> Self {
        if let Some(fault) = rate.fault() {
            panic!("{fault}");
        }
        self.dependency.set_rate(rate);
        self
    }

    /// Sets how many attempts may run at once on this node, by default 100, and how many more may wait in a queue, by
    /// default 1,000.
    ///
    /// # Panics
    /// If `running` is zero.
    #[must_use]
    #[track_caller]
    pub fn concurrency(self, running: u32, waiting: u32) -> Self {
        assert!(running > 0, "the concurrency of `{}` must be above zero", self.dependency.name);
        self.dependency.set_concurrency(Concurrency { running, waiting });
        self
    }
}

// `Clone` is not derived, since that would require `E: Clone`.
impl<E> Clone for Outside<E> {
    fn clone(&self) -> Self {
        Self {
            dependency: self.dependency.clone(),
            timeout: self.timeout,
            retry: self.retry.clone(),
            is_outage: self.is_outage.clone(),
        }
    }
}

impl<E> Clone for RetryPolicy<E> {
    fn clone(&self) -> Self {
        Self { settings: self.settings, is_transient: self.is_transient.clone() }
    }
}

impl<E> fmt::Debug for Outside<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Outside").field(&self.dependency.name).finish()
    }
}
