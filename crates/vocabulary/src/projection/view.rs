use std::cell::Cell;
use std::fmt;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};

use super::Projection;
use crate::{
    Answer, DecodeError, EncodeError, Fault, FaultCode, FoldError, Offset, Position, RecordedEvent,
    TxLink, ViewId, ViewSet,
};

/// How long a read waits for a running fold. The reader blocks its thread meanwhile.
const FOLD_WAIT: Duration = Duration::from_secs(1);

thread_local! {
    /// True while this thread is in the closure of a read.
    static IS_READING: Cell<bool> = const { Cell::new(false) };
}

/// Restores the former value of [`IS_READING`], also after a panic.
struct Reading(bool);

impl Drop for Reading {
    #[inline]
    fn drop(&mut self) {
        IS_READING.set(self.0);
    }
}

/// Read access to a projection on this node. Clones are cheap.
///
/// The projection is read in closures, so that no lock is held across an `.await`. A closure may read views too.
///
/// A handler with a `Tx` runs again if an event that the projection folds is recorded between its read and its commit.
/// [`Tx::require`](crate::Tx::require) narrows that condition, and [`unguarded`](Self::unguarded) drops it.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Event, Serialize, Deserialize)]
/// # #[event(name = "account.deposited", stream = Account, key = account)]
/// # struct Deposited { account: u64, cents: u64 }
/// # #[derive(Clone, Default)]
/// # struct Account { cents: u64 }
/// # #[aggregate(name = "account")]
/// # impl Account { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// # #[derive(Debug, Default, Serialize, Deserialize)]
/// # struct Total { cents: u64 }
/// # #[projection(name = "total")]
/// # impl Total { fn deposited(&mut self, event: &Deposited) { self.cents += event.cents; } }
/// // A service gets its view from `wiring.projection()`. A test can make one.
/// let total = View::of(Total { cents: 250 });
/// assert_eq!(total.read(|total| total.cents), Ok(250));
/// ```
pub struct View<P> {
    cell: Arc<ViewCell<P>>,
    noted_as: ViewSet,
    /// None if its reads add no condition to a transaction.
    guard: Option<ViewId>,
    /// True if reads are allowed while the projection lacks events.
    is_read_incomplete: bool,
    link: TxLink,
    check: CheckRead,
}

/// Precedes each read of the projection with this name, and may refuse it.
type CheckRead = fn(&str) -> Result<(), Fault>;

impl<P: Projection> View<P> {
    /// A view of `value`, for tests.
    pub fn of(value: P) -> Self {
        Self::over(Arc::new(ViewCell::new(value)))
    }

    /// A view of the state in `cell`.
    pub fn over(cell: Arc<ViewCell<P>>) -> Self {
        Self {
            cell,
            noted_as: ViewSet::default(),
            guard: None,
            is_read_incomplete: false,
            link: TxLink::NONE,
            check: |_| Ok(()),
        }
    }

    /// The same view, whose reads are noted under `id`; called by the runtime.
    #[doc(hidden)]
    pub fn noted_as(self, id: ViewId) -> Self {
        Self { noted_as: id.set(), guard: Some(id), ..self }
    }

    /// The same view, which calls `check` before each read; called by the runtime.
    #[doc(hidden)]
    pub fn checked_by(self, check: CheckRead) -> Self {
        Self { check, ..self }
    }

    /// The same view, whose reads add no condition to a transaction. Use it if the decision stays right whatever
    /// changes meanwhile.
    #[must_use]
    pub fn unguarded(&self) -> Self {
        Self { guard: None, ..self.clone() }
    }

    /// The same view, which can also be read while the projection may be wrong or lacks events, such as those that were
    /// forgotten before it was rebuilt. Use it for queries where a partial result is better than none. A handler with a
    /// `Tx` also needs [`unguarded`](Self::unguarded), since no condition covers the missing events.
    #[must_use]
    pub fn even_if_incomplete(&self) -> Self {
        Self { is_read_incomplete: true, ..self.clone() }
    }

    /// Reads the projection; `read` returns a reply or a rejection.
    ///
    /// ```
    /// # use catga_vocabulary::{Answer, DomainError, Projection, View};
    /// # fn demo<Book: Projection, Order, OrderError: DomainError>(
    /// #     book: View<Book>, find: impl Fn(&Book) -> Result<Order, OrderError>,
    /// # ) -> Answer<Order, OrderError> {
    /// book.with(|book| find(book))
    /// # }
    /// ```
    ///
    /// # Errors
    /// The rejection that `read` returned, or a fault as for [`read`](Self::read).
    pub fn with<R, E>(&self, read: impl FnOnce(&P) -> Result<R, E>) -> Answer<R, E> {
        self.read(read)?.map_err(crate::Failure::Domain)
    }

    /// Reads the projection; `read` returns a plain value.
    ///
    /// # Errors
    /// A fault if the projection is quarantined or [incomplete](Self::even_if_incomplete), or a fold has not returned
    /// for a second. In an axum handler or a tower layer of the routes, a fault unless it has awaited
    /// `node.catch_up()` or is within `read_locally`.
    pub fn read<R>(&self, read: impl FnOnce(&P) -> R) -> Result<R, Fault> {
        (self.check)(P::NAME)?;
        let cell = &*self.cell;
        let state = cell.state.try_read().or_else(|| cell.wait_for_state());
        let state = match state {
            Some(state) if cell.is_whole() => state,
            _ => return Err(cell.unreadable()),
        };
        if let Some(what) = cell.flaw.get()
            && !self.is_read_incomplete
        {
            return Err(Fault::incomplete(format_args!("projection `{}` lacks {what}", P::NAME)));
        }
        self.noted_as.note_read();
        if let Some(guard) = self.guard {
            let _entered = self.link.enter();
            guard.note_read(cell.offset());
        }
        let _reading = Reading(IS_READING.replace(true));
        Ok(read(&state))
    }
}

impl<P> Clone for View<P> {
    fn clone(&self) -> Self {
        Self { cell: self.cell.clone(), link: self.link.clone(), ..*self }
    }
}

impl<P: Projection> fmt::Debug for View<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("View")
            .field("projection", &P::NAME)
            .field("at", &self.cell.offset())
            .finish()
    }
}

/// The state of a projection. The runtime folds events into it, and [`View`]s read it.
pub struct ViewCell<P> {
    /// Never locked across an `.await`. A fold locks it for a few events at a time.
    state: RwLock<P>,
    /// The offset up to which events are folded. Written while `state` is locked for writing.
    offset: AtomicU64,
    /// True while a fold runs, and after one that has panicked or failed.
    is_folding: AtomicBool,
    /// True once a read has given up waiting for the running fold. Further reads do not wait for it.
    is_stalled: AtomicBool,
    /// Set when a fold has panicked or failed, until the process ends.
    quarantined: OnceLock<Quarantined>,
    /// What the state lacks, such as "events", once the runtime knows that it is incomplete or may be wrong.
    flaw: Arc<OnceLock<&'static str>>,
}

// A state that a panic has left half folded is never read.
impl<P> UnwindSafe for ViewCell<P> {}
impl<P> RefUnwindSafe for ViewCell<P> {}

impl<P: Projection> ViewCell<P> {
    /// A cell with the state `value`.
    pub fn new(value: P) -> Self {
        Self {
            state: RwLock::new(value),
            offset: AtomicU64::new(0),
            is_folding: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
            quarantined: OnceLock::new(),
            flaw: Arc::default(),
        }
    }

    /// Where the runtime says what the state lacks. Reads fail once it is set.
    #[doc(hidden)]
    pub fn flaw(&self) -> Arc<OnceLock<&'static str>> {
        Arc::clone(&self.flaw)
    }

    /// None if a fold does not return. Otherwise each read would block one more thread of the node for good.
    #[cold]
    fn wait_for_state(&self) -> Option<RwLockReadGuard<'_, P>> {
        while !(self.is_stalled.load(Ordering::Relaxed) && self.is_folding.load(Ordering::Relaxed))
        {
            // A nested read passes a waiting fold, which may wait for the outer read. Other reads must not starve it.
            let state = if IS_READING.get() {
                self.state.try_read_recursive_for(FOLD_WAIT)
            } else {
                self.state.try_read_for(FOLD_WAIT)
            };
            if state.is_some() {
                return state;
            }
            self.is_stalled.store(self.is_folding.load(Ordering::Relaxed), Ordering::Relaxed);
        }
        None
    }

    /// False if a fold has panicked or failed. The caller holds the lock.
    fn is_whole(&self) -> bool {
        !self.is_folding.load(Ordering::Relaxed) && self.quarantined.get().is_none()
    }

    #[cold]
    fn unreadable(&self) -> Fault {
        self.quarantined.get().map_or_else(
            || {
                let message =
                    format!("a fold of projection `{}` has not returned; try again", P::NAME);
                Fault::no_room(message)
            },
            Quarantined::fault,
        )
    }

    /// Folds `events`, which are all up to `upto`. Panics of the projection are not caught.
    ///
    /// # Errors
    /// When a fold fails. The caller then quarantines the projection.
    pub fn fold(
        &self,
        events: &[RecordedEvent],
        upto: Offset,
    ) -> Result<(), (Position, FoldError)> {
        let mut state = self.state.write();
        self.is_folding.store(true, Ordering::Relaxed);
        for event in events {
            state.fold(event).map_err(|error| (event.meta.position, error))?;
        }
        self.is_folding.store(false, Ordering::Relaxed);
        self.is_stalled.store(false, Ordering::Relaxed);
        self.offset.store(upto.0, Ordering::Release);
        Ok(())
    }

    /// Encodes the state and returns it with its offset. None if the projection has no checkpoints or is
    /// quarantined. Panics of the projection are not caught.
    ///
    /// Reads continue during the call. The caller must not start a fold, which would wait and block the next
    /// readers.
    ///
    /// # Errors
    /// When the state cannot be encoded.
    pub fn save(&self) -> Result<Option<(Offset, Vec<u8>)>, EncodeError> {
        Ok(self.save_and_compare()?.map(|(offset, bytes, _)| (offset, bytes)))
    }

    /// As [`save`](Self::save), and also tells whether the restored state has the same `Debug` output, if it has one.
    ///
    /// # Errors
    /// When the state cannot be encoded.
    #[allow(clippy::type_complexity, reason = "only the runtime calls it, and names the parts")]
    pub fn save_and_compare(&self) -> Result<Option<(Offset, Vec<u8>, Option<bool>)>, EncodeError> {
        let state = self.state.read();
        if !self.is_whole() {
            return Ok(None);
        }
        let Some(bytes) = state.save()? else { return Ok(None) };
        let has_same_debug = P::DEBUG_DIGEST.map(|digest| {
            matches!(restore_stored::<P>(&bytes), Ok(Some(copy)) if digest.are_same(&copy, &*state))
        });
        Ok(Some((self.offset(), bytes, has_same_debug)))
    }

    /// Passes the state to `read`, under the rules of [`save`](Self::save). None if the projection is quarantined.
    #[doc(hidden)]
    pub fn inspect<R>(&self, read: impl FnOnce(&P) -> R) -> Option<R> {
        let state = self.state.read();
        self.is_whole().then(|| read(&state))
    }

    /// Replaces the state by the one that is encoded as `bytes`, folded up to `offset`. Returns false if the
    /// projection has no checkpoints. Panics of the projection are not caught.
    ///
    /// # Errors
    /// When the bytes cannot be decoded. The state is then unchanged.
    pub fn restore(&self, offset: Offset, bytes: &[u8]) -> Result<bool, DecodeError> {
        let Some(restored) = restore_stored::<P>(bytes)? else { return Ok(false) };
        let mut state = self.state.write();
        *state = restored;
        self.offset.store(offset.0, Ordering::Release);
        Ok(true)
    }

    /// Exchanges the state for that of `other`, which is folded up to the same offset.
    pub fn swap(&self, other: &mut Self) {
        std::mem::swap(&mut *self.state.write(), other.state.get_mut());
    }

    /// The offset up to which events are folded.
    pub fn offset(&self) -> Offset {
        Offset(self.offset.load(Ordering::Acquire))
    }

    /// Rejects all later reads.
    pub fn quarantine(&self, why: Quarantined) {
        // The first reason is the cause, and is kept.
        let _ = self.quarantined.set(why);
    }

    /// Why reads are rejected, if they are.
    pub fn quarantined(&self) -> Option<&Quarantined> {
        self.quarantined.get()
    }
}

crate::debug_struct!(
    [P: Projection] ViewCell<P>,
    |cell| projection: P::NAME, offset: cell.offset(), quarantined: cell.quarantined.get()
);

/// Why a projection can no longer be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quarantined {
    /// The projection's name.
    pub projection: &'static str,
    /// The position of the event whose fold failed.
    pub position: Position,
    /// The error or the message of the panic, for operators: it may quote the data of any caller.
    pub reason: String,
}

impl Quarantined {
    /// The fault of a read, which omits the reason, since any caller may get it.
    fn fault(&self) -> Fault {
        Fault::new(
            FaultCode::ProjectionQuarantined,
            format!(
                "projection `{}` stopped at position {}; the health of the node has the reason",
                self.projection, self.position
            ),
        )
    }
}

/// A checkpoint may have personal data, whatever format a hand-written `restore` reads.
fn restore_stored<P: Projection>(bytes: &[u8]) -> Result<Option<P>, DecodeError> {
    crate::Decryption::allow_stored_in(|| P::restore(bytes))
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    #[derive(Default)]
    struct Empty;

    impl Projection for Empty {
        const NAME: &'static str = "empty";
        const VERSION: u32 = 1;
        const EVENTS: &'static [&'static str] = &[];

        fn fold(&mut self, _: &RecordedEvent) -> Result<(), FoldError> {
            Ok(())
        }
    }

    #[test]
    fn a_nested_read_passes_a_fold_that_waits_for_the_outer_one() {
        let view = View::of(Empty);
        let nested = view.read(|_| {
            let folded = view.cell.clone();
            let fold = thread::spawn(move || folded.fold(&[], Offset(1)).is_ok());
            while view.cell.state.try_read().is_some() {
                thread::yield_now();
            }
            view.read(|_| fold)
        });
        assert!(nested.expect("read").expect("read again").join().expect("it folds"));
        assert!(!IS_READING.get());
    }
}
