use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use parking_lot::{Mutex, MutexGuard};

/// The minimum time between two reads of the files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Reads the texts of the files. It blocks.
type Read = Box<dyn Fn() -> Result<Vec<String>, String> + Send + Sync>;

type Parse<T> = Box<dyn Fn(&[String]) -> Result<T, String> + Send + Sync>;

/// A value from small local files, which is replaced when their texts change.
///
/// The request that needs the value reads the files, so the value is never more than a second stale, even after an
/// idle period. Contents are compared, since modification times may be too coarse.
pub(crate) struct WatchedFiles<T> {
    host: Arc<dyn Host>,
    read: Read,
    parse: Parse<T>,
    state: Mutex<State<T>>,
}

struct State<T> {
    texts: Vec<String>,
    value: Arc<T>,
    checked_at: Duration,
    /// Since when the files are unusable, and why.
    failure: Option<(Duration, String)>,
}

impl<T> WatchedFiles<T> {
    /// # Errors
    /// When the files cannot be read or parsed.
    pub(crate) fn open(
        host: &Arc<dyn Host>,
        read: impl Fn() -> Result<Vec<String>, String> + Send + Sync + 'static,
        parse: impl Fn(&[String]) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let texts = read()?;
        let value = Arc::new(parse(&texts)?);
        let state = Mutex::new(State { texts, value, checked_at: host.now(), failure: None });
        Ok(Self { host: Arc::clone(host), read: Box::new(read), parse: Box::new(parse), state })
    }

    /// The last valid value, and for how long the files have been unusable.
    pub(crate) fn get(&self) -> (Arc<T>, Duration) {
        let state = self.refreshed();
        let since = state.failure.as_ref().map_or(state.checked_at, |(since, _)| *since);
        (Arc::clone(&state.value), state.checked_at.saturating_sub(since))
    }

    /// Why the files are unusable, if they are.
    pub(crate) fn failure(&self) -> Option<String> {
        self.refreshed().failure.as_ref().map(|(_, why)| why.clone())
    }

    fn refreshed(&self) -> MutexGuard<'_, State<T>> {
        let mut state = self.state.lock();
        let now = self.host.now();
        if now.saturating_sub(state.checked_at) < CHECK_INTERVAL {
            return state;
        }
        state.checked_at = now;
        let reloaded = (self.read)().and_then(|texts| {
            if texts != state.texts {
                state.value = Arc::new((self.parse)(&texts)?);
                state.texts = texts;
            }
            Ok(())
        });
        state.failure = reloaded.err().map(|why| match &state.failure {
            Some((since, _)) => (*since, why),
            None => {
                tracing::warn!(
                    error = why,
                    "a changed file is unusable: its former content stays in use"
                );
                (now, why)
            }
        });
        state
    }
}
