//! Refreshes the keys of an issuer, and caches verified tokens.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use catga_host::{Host, Task, timeout};
use catga_vocabulary::Timestamp;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use xxhash_rust::xxh3::xxh3_64;

use super::jwt::Jwt;
use super::key_set::{KeySet, check_algorithm};
use super::key_source::KeySource;
use crate::Principal;
use crate::auth::access::AccessError;
use crate::auth::callers::{STALE_KEYS_MAX, Throttle};

const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// How long a request waits for a refresh, which makes two requests of at most 5 s each.
const REFRESH_WAIT: Duration = Duration::from_secs(11);

const REMEMBERED_MAX: usize = 10_000;

/// The pause between refreshes that tokens cause, so that forged ones cannot flood the issuer.
const REFRESH_PAUSE: Duration = Duration::from_secs(10);

/// The most unknown key ids that are remembered. At the limit all are forgotten, and their tokens get 503 once more.
const UNKNOWN_MAX: usize = 1024;

/// Holds the keys. A separate task refreshes them, so that a disconnecting client cannot cancel a refresh.
pub(super) struct KeyStore {
    host: Arc<dyn Host>,
    issuer: String,
    state: watch::Receiver<State>,
    wanted: Arc<Wanted>,
    task: Mutex<Task>,
}

/// The refreshes that requests have asked the task for.
#[derive(Default)]
struct Wanted {
    refreshes: Mutex<Refreshes>,
    added: Notify,
}

/// The refreshes that tokens have asked for. They have numbers from 1, and 0 is the read at the start.
#[derive(Default)]
struct Refreshes {
    last: u64,
    asked_at: Option<Duration>,
    /// By the hash of a key's id: the first refresh that begins after a token has named it.
    unknown: HashMap<u64, u64>,
}

#[derive(Default)]
struct State {
    /// The keys, and when they were last read.
    keys: Option<(Arc<Keys>, Duration)>,
    /// The number of the last refresh that has ended.
    refreshed: Option<u64>,
    /// The time of the first failure in a row, and the latest error.
    failure: Option<(Timestamp, String)>,
}

/// One version of the key set. Its cache of verified tokens is dropped with it.
pub(super) struct Keys {
    set: KeySet,
    /// The callers by the SHA-256 of their tokens.
    remembered: RwLock<HashMap<[u8; 32], Principal>>,
}

/// When the signature of a token is tried.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Now,
    AfterRunningRefresh,
    AfterNewRefresh,
}

impl KeyStore {
    pub(super) fn start(host: &Arc<dyn Host>, issuer: &str, source: KeySource) -> Self {
        let (sender, state) = watch::channel(State::default());
        let wanted = Arc::<Wanted>::default();
        let refresh = refresh(Arc::clone(host), source, sender, Arc::clone(&wanted));
        // The task is aborted with the store.
        let task = host.spawn("token keys", Box::pin(refresh)).into();
        Self { host: Arc::clone(host), issuer: issuer.to_owned(), state, wanted, task }
    }

    /// Returns the keys, or None if they were never loaded or are stale.
    pub(super) fn current(&self) -> Option<Arc<Keys>> {
        let state = self.state.borrow();
        let (keys, read_at) = state.keys.as_ref()?;
        (self.host.now().saturating_sub(*read_at) <= STALE_KEYS_MAX).then(|| Arc::clone(keys))
    }

    /// Verifies the signature of `jwt`, and returns the key set used. Refreshes the keys after any failure, since an
    /// issuer may replace a key and keep its id, or use no ids.
    pub(super) async fn verify(
        &self,
        jwt: &Jwt<'_>,
        throttle: Throttle<'_>,
    ) -> Result<Arc<Keys>, AccessError> {
        check_algorithm(jwt).map_err(AccessError::Unauthenticated)?;
        let mut checked = None::<(Arc<Keys>, String)>;
        let mut deciding = 0;
        let deadline = self.host.now() + REFRESH_WAIT;
        for step in [Step::Now, Step::AfterRunningRefresh, Step::AfterNewRefresh] {
            if step == Step::AfterNewRefresh {
                let mut refreshes = self.wanted.refreshes.lock();
                deciding = jwt.key_id.as_deref().map_or(0, |id| refreshes.deciding_refresh(id));
                if refreshes.ask(self.host.now()) {
                    self.wanted.added.notify_one();
                }
            }
            if step != Step::Now {
                self.wait_for_refreshes(deadline).await;
            }
            let is_new = |keys: &Arc<Keys>| {
                checked.as_ref().is_none_or(|(tried, _)| !Arc::ptr_eq(tried, keys))
            };
            let Some(keys) = self.current().filter(is_new) else { continue };
            if keys.set.has_key_of(jwt) {
                throttle()?;
            }
            match keys.set.verify(jwt) {
                Ok(()) => return Ok(keys),
                Err(why) => checked = Some((keys, why)),
            }
        }
        let state = self.state.borrow();
        let issuer = &self.issuer;
        // A client logs its user out after 401. So an unknown key gets 503, until a later refresh has not found it.
        let is_unpublished = state.failure.is_none() && state.refreshed >= Some(deciding);
        Err(match checked {
            Some((keys, why)) if keys.set.has_key_of(jwt) || is_unpublished => {
                AccessError::Unauthenticated(why)
            }
            Some(_) if state.failure.is_none() => AccessError::Unavailable(format!(
                "the key of the token is not known yet: try again within {REFRESH_PAUSE:?}"
            )),
            _ => AccessError::Unavailable(format!(
                "the keys of {issuer} cannot be read, so the token cannot be checked; try again later"
            )),
        })
    }

    /// Waits until the refreshes that were asked for have ended.
    async fn wait_for_refreshes(&self, deadline: Duration) {
        let last = self.wanted.refreshes.lock().last;
        let mut state = self.state.clone();
        let ended = async { state.wait_for(|state| state.refreshed >= Some(last)).await.is_ok() };
        _ = timeout(&*self.host, deadline.saturating_sub(self.host.now()), ended).await;
    }

    pub(super) fn warning(&self) -> Option<String> {
        let (since, why) = self.state.borrow().failure.clone()?;
        Some(format!("cannot read the keys of {} since {since}: {why}", self.issuer))
    }
}

impl Drop for KeyStore {
    fn drop(&mut self) {
        self.task.get_mut().abort();
    }
}

async fn refresh(
    host: Arc<dyn Host>,
    source: KeySource,
    state: watch::Sender<State>,
    wanted: Arc<Wanted>,
) {
    loop {
        let number = wanted.refreshes.lock().last;
        let read = source.read().await;
        let has_keys = read.as_ref().is_ok_and(|set| set.check().is_ok());
        let due = host.sleep(if has_keys { REFRESH_INTERVAL } else { REFRESH_PAUSE });
        state.send_modify(|state| state.update(number, read, &*host));
        tokio::select! {
            () = due => {}
            () = wanted.added.notified() => {}
        }
    }
}

impl State {
    fn update(&mut self, number: u64, read: Result<KeySet, String>, host: &dyn Host) {
        self.refreshed = Some(number);
        // A set without keys is a failure, but replaces the known ones: the issuer has withdrawn them.
        let checked = read.and_then(|set| {
            let checked = set.check();
            let same = self.keys.take().map(|(keys, _)| keys).filter(|keys| keys.set == set);
            let new = || Arc::new(Keys { set, remembered: RwLock::default() });
            self.keys = Some((same.unwrap_or_else(new), host.now()));
            checked
        });
        match checked {
            Ok(()) => {
                if self.failure.take().is_some() {
                    tracing::info!("the keys for tokens can be read again");
                }
            }
            Err(error) => {
                let since = self.failure.take().map(|(since, _)| since).unwrap_or_else(|| {
                    tracing::warn!(
                        error,
                        "cannot read the keys for tokens: trying again every 10 s"
                    );
                    Timestamp::from_millis(host.wall_ms())
                });
                self.failure = Some((since, error));
            }
        }
    }
}

impl Keys {
    pub(super) fn remembered(&self, hash: &[u8; 32]) -> Option<Principal> {
        self.remembered.read().unwrap_or_else(PoisonError::into_inner).get(hash).cloned()
    }

    pub(super) fn remember(&self, hash: [u8; 32], caller: &Principal, now_ms: u64) {
        let mut remembered = self.remembered.write().unwrap_or_else(PoisonError::into_inner);
        if remembered.len() >= REMEMBERED_MAX {
            // Evicts a quarter or more, so that eviction is rare. An evicted token is simply verified again.
            let mut room = REMEMBERED_MAX * 3 / 4;
            remembered.retain(|_, caller| {
                let is_kept =
                    room > 0 && caller.until.is_some_and(|until| now_ms < until.as_millis());
                room -= usize::from(is_kept);
                is_kept
            });
        }
        remembered.insert(hash, caller.clone());
    }
}

impl Refreshes {
    /// The number of the refresh that must find the key `id` if the issuer has it.
    fn deciding_refresh(&mut self, id: &str) -> u64 {
        if self.unknown.len() >= UNKNOWN_MAX {
            self.unknown.clear();
        }
        *self.unknown.entry(xxh3_64(id.as_bytes())).or_insert(self.last + 1)
    }

    /// Adds a refresh, unless the last one is too recent.
    fn ask(&mut self, now: Duration) -> bool {
        let is_due = self.asked_at.is_none_or(|at| now.saturating_sub(at) >= REFRESH_PAUSE);
        if is_due {
            self.last += 1;
            self.asked_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::callers::tokens::tests::key_set;

    #[test]
    fn the_remembered_tokens_are_bounded() {
        let keys = Keys { set: key_set(), remembered: RwLock::default() };
        let caller = Principal::new("ann").with_expiry(Timestamp::from_millis(9));
        for number in 0..3 * REMEMBERED_MAX {
            let mut hash = [0; 32];
            hash[..8].copy_from_slice(&(number as u64).to_le_bytes());
            keys.remember(hash, &caller, 0);
            assert!(keys.remembered(&hash).is_some());
        }
        assert!(keys.remembered.read().expect("no panic").len() <= REMEMBERED_MAX);
    }
}
