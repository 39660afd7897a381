//! Refreshes the keys of an issuer, and caches verified tokens.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use catga_core::Timestamp;
use catga_host::{Host, Task, timeout};
use tokio::sync::{Notify, watch};

use super::jwt::Jwt;
use super::key_set::KeySet;
use super::key_source::KeySource;
use crate::Principal;
use crate::auth::access::AccessError;
use crate::auth::callers::STALE_KEYS_MAX;

const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// The pause after each refresh, so that forged tokens cannot flood the issuer.
const REFRESH_PAUSE: Duration = Duration::from_secs(10);

/// How long a request waits for a refresh, which makes two requests of at most 5 s each.
const REFRESH_WAIT: Duration = Duration::from_secs(11);

const REMEMBERED_MAX: usize = 10_000;

/// Holds the keys. A separate task refreshes them, so that a disconnecting client cannot cancel a refresh.
pub(super) struct KeyStore {
    host: Arc<dyn Host>,
    issuer: String,
    state: watch::Receiver<State>,
    /// Requests a refresh from the task.
    wanted: Arc<Notify>,
    task: parking_lot::Mutex<Task>,
}

#[derive(Default)]
struct State {
    /// The keys, and when they were last read.
    keys: Option<(Arc<Keys>, Duration)>,
    /// When the last attempt ended.
    attempted_at: Option<Duration>,
    /// The time of the first failure in a row, and the latest error.
    failure: Option<(Timestamp, String)>,
}

/// One version of the key set. Its cache of verified tokens is dropped with it.
pub(super) struct Keys {
    set: KeySet,
    /// The callers by the SHA-256 of their tokens.
    remembered: RwLock<HashMap<[u8; 32], Principal>>,
}

impl KeyStore {
    pub(super) fn start(host: &Arc<dyn Host>, issuer: &str, source: KeySource) -> Self {
        let ((sender, state), wanted) =
            (watch::channel(State::default()), Arc::<Notify>::default());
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
    pub(super) async fn verify(&self, jwt: &Jwt<'_>) -> Result<Arc<Keys>, AccessError> {
        let check = || self.current().map(|keys| (keys.set.verify(jwt), keys));
        let mut state = self.state.clone();
        let attempted_at = state.borrow_and_update().attempted_at;
        let mut checked = check();
        if !matches!(checked, Some((Ok(()), _)))
            && attempted_at.is_none_or(|at| self.host.now().saturating_sub(at) >= REFRESH_PAUSE)
        {
            self.wanted.notify_one();
            let _ = timeout(&*self.host, REFRESH_WAIT, state.changed()).await;
            checked = check();
        }
        // While refreshes fail, an unknown key id may belong to a new key, so the token is not reported as invalid.
        let has_failed = state.borrow().failure.is_some();
        let has_key = |keys: &Keys| jwt.key_id.as_deref().is_none_or(|id| keys.set.has(id));
        match checked {
            Some((Ok(()), keys)) => Ok(keys),
            Some((Err(why), keys)) if has_key(&keys) || !has_failed => {
                Err(AccessError::Unauthenticated(why))
            }
            _ => Err(AccessError::Unavailable(format!(
                "the keys of {} cannot be read, so the token cannot be checked; try again later",
                self.issuer
            ))),
        }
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
    wanted: Arc<Notify>,
) {
    loop {
        let read = source.read(&*host).await;
        // Clears refresh requests that arrived during this refresh.
        std::pin::pin!(wanted.notified()).enable();
        let interval = if read.is_ok() { REFRESH_INTERVAL } else { REFRESH_PAUSE };
        let (paused, due) = (host.sleep(REFRESH_PAUSE), host.sleep(interval));
        state.send_modify(|state| state.update(read, &*host));
        paused.await;
        tokio::select! {
            () = due => {}
            () = wanted.notified() => {}
        }
    }
}

impl State {
    fn update(&mut self, read: Result<KeySet, String>, host: &dyn Host) {
        self.attempted_at = Some(host.now());
        match read {
            Ok(set) => {
                let same = self.keys.take().map(|(keys, _)| keys).filter(|keys| keys.set == set);
                let new = || Arc::new(Keys { set, remembered: RwLock::default() });
                self.keys = Some((same.unwrap_or_else(new), host.now()));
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
                let is_kept = room > 0 && caller.until.is_some_and(|it| now_ms < it.as_millis());
                room -= usize::from(is_kept);
                is_kept
            });
        }
        remembered.insert(hash, caller.clone());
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
