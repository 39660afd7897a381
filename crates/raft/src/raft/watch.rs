use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::task::{Context, Poll, Waker};

use openraft_rt::watch::{RecvError, SendError};
use openraft_rt::{OptionalSend, OptionalSync, Watch, WatchReceiver, WatchSender};
use parking_lot::{Mutex, MutexGuard};

/// A watch channel that wakes its waiters in FIFO order.
///
/// tokio's channel wakes them in a random order, which our seed cannot control.
#[derive(Debug)]
pub struct FifoWatch;

/// Sends the values of a [`FifoWatch`].
pub struct Sender<T>(Arc<Shared<T>>);

/// Receives the values of a [`FifoWatch`].
pub struct Receiver<T> {
    shared: Arc<Shared<T>>,
    /// The last version that was marked as seen.
    seen: u64,
}

struct Shared<T> {
    value: RwLock<T>,
    /// Taken after the lock on the value, and never held while a waker runs.
    state: Mutex<WatchState>,
}

#[derive(Default)]
struct WatchState {
    version: u64,
    senders: usize,
    receivers: usize,
    /// By ticket, in order of arrival.
    waiting: BTreeMap<u64, Waker>,
    next_ticket: u64,
}

impl<T> Shared<T> {
    fn read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Unlocks `state` and wakes its waiters, after a change or once the last sender is gone.
fn wake(mut state: MutexGuard<'_, WatchState>) {
    let waiting = std::mem::take(&mut state.waiting);
    drop(state);
    waiting.into_values().for_each(Waker::wake);
}

impl Watch for FifoWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let shared = Arc::new(Shared {
            value: RwLock::new(init),
            state: Mutex::new(WatchState { senders: 1, receivers: 1, ..WatchState::default() }),
        });
        let receiver = Receiver { shared: Arc::clone(&shared), seen: 0 };
        (Sender(shared), receiver)
    }
}

impl<T: OptionalSend + OptionalSync> WatchSender<FifoWatch, T> for Sender<T> {
    fn send(&self, value: T) -> Result<(), SendError<T>> {
        if self.0.state.lock().receivers == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|current| {
            *current = value;
            true
        });
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        let mut value = self.0.value.write().unwrap_or_else(PoisonError::into_inner);
        if !modify(&mut value) {
            return false;
        }
        let mut state = self.0.state.lock();
        state.version += 1;
        drop(value);
        wake(state);
        true
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        let mut state = self.0.state.lock();
        state.receivers += 1;
        Receiver { seen: state.version, shared: Arc::clone(&self.0) }
    }
}

impl<T: OptionalSend + OptionalSync> WatchReceiver<FifoWatch, T> for Receiver<T> {
    fn changed(&mut self) -> impl Future<Output = Result<(), RecvError>> + Send {
        Wait { state: &self.shared.state, seen: &mut self.seen, ticket: None }
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.shared.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.shared.read();
        // Read under the lock on the value, so that a later version is not marked as seen.
        self.seen = self.shared.state.lock().version;
        value
    }
}

/// Waits for a version after `seen`, and removes its waker when it is dropped.
struct Wait<'a> {
    state: &'a Mutex<WatchState>,
    seen: &'a mut u64,
    ticket: Option<u64>,
}

impl Future for Wait<'_> {
    type Output = Result<(), RecvError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut state = self.state.lock();
        if state.version != *self.seen {
            *self.seen = state.version;
            return Poll::Ready(Ok(()));
        }
        if state.senders == 0 {
            return Poll::Ready(Err(RecvError(())));
        }
        let ticket = *self.ticket.get_or_insert_with(|| {
            state.next_ticket += 1;
            state.next_ticket
        });
        state.waiting.insert(ticket, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.state.lock().waiting.remove(&ticket);
        }
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.state.lock().senders += 1;
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.senders -= 1;
        if state.senders == 0 {
            wake(state);
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.shared.state.lock().receivers += 1;
        Self { shared: Arc::clone(&self.shared), seen: self.seen }
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.shared.state.lock().receivers -= 1;
    }
}

catga_host::debug_fields!(Sender<T> { .. });

catga_host::debug_fields!(Receiver<T> { .. });

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn change_is_seen_once_and_dropped_wait_leaves_no_waker() {
        let (sender, mut receiver) = FifoWatch::channel(1);
        assert!(receiver.changed().now_or_never().is_none());
        assert!(sender.0.state.lock().waiting.is_empty());
        sender.send(2).expect("there is a receiver");
        assert_eq!(receiver.changed().now_or_never(), Some(Ok(())));
        assert!(receiver.changed().now_or_never().is_none());
        assert_eq!(*receiver.borrow_watched(), 2);
        drop(sender);
        assert_eq!(receiver.changed().now_or_never(), Some(Err(RecvError(()))));
    }

    #[test]
    fn send_without_receiver_fails() {
        let (sender, receiver) = FifoWatch::channel(1);
        drop(receiver);
        assert!(sender.send(2).is_err());
        assert_eq!(*sender.borrow_watched(), 1);
    }
}
