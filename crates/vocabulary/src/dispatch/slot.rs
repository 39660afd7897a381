#![allow(
    unsafe_code,
    reason = "stores a future of any type in the caller's memory; the crates for this move that memory \
              with every call, which costs more than the call"
)]

use std::fmt;
use std::marker::{PhantomData, PhantomPinned};
use std::mem::{self, MaybeUninit};
use std::pin::Pin;
use std::task::{Context, Poll};

/// The largest future that is stored without an allocation. A larger one is boxed.
pub const IN_PLACE_BYTES: usize = 512;

/// Storage for one future of any type with the output `T`, so that dispatch through a trait object does not
/// allocate.
///
/// The future is created, polled and dropped in place and never moved. The storage is not initialised
/// before, so that an empty slot costs nothing.
pub struct Slot<'a, T: 'static> {
    storage: Storage,
    /// The functions of the stored future, if there is one. Set after the future is written, and cleared before
    /// it is dropped.
    vtable: Option<&'static FutureVtable<T>>,
    /// The future may borrow for `'a`, and is sent with the slot.
    future: PhantomData<Pin<Box<dyn Future<Output = T> + Send + 'a>>>,
    /// Pinning the slot pins the future.
    _pinned: PhantomPinned,
}

#[repr(C, align(16))]
struct Storage([MaybeUninit<u8>; IN_PLACE_BYTES]);

/// The functions of a type-erased future. Both take a pointer to a pinned future of the type that they were
/// created for.
struct FutureVtable<T> {
    poll: unsafe fn(*mut u8, &mut Context<'_>) -> Poll<T>,
    drop: unsafe fn(*mut u8),
}

impl<'a, T: 'static> Slot<'a, T> {
    /// An empty slot.
    #[inline]
    pub const fn new() -> Self {
        Self {
            storage: Storage([const { MaybeUninit::uninit() }; IN_PLACE_BYTES]),
            vtable: None,
            future: PhantomData,
            _pinned: PhantomPinned,
        }
    }

    /// Stores the future that `make` returns, replaces the previous one, and polls it once. If it is ready, the
    /// slot is empty again.
    #[inline]
    pub fn start<F>(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        make: impl FnOnce() -> F,
    ) -> Poll<T>
    where
        F: Future<Output = T> + Send + 'a,
    {
        const {
            assert!(size_of::<Pin<Box<F>>>() <= IN_PLACE_BYTES);
        }
        if self.vtable.is_some() {
            self.as_mut().clear();
        }
        // Constant, so that only one branch is compiled.
        if const { size_of::<F>() <= IN_PLACE_BYTES && align_of::<F>() <= align_of::<Storage>() } {
            self.put(cx, make())
        } else {
            // Allocated first, so that the future is not copied from the stack.
            self.put(cx, Box::into_pin(Box::write(Box::new_uninit(), make())))
        }
    }

    /// Polls the stored future; `None` if there is none.
    #[inline]
    pub fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Option<Poll<T>> {
        let vtable = self.vtable?;
        // SAFETY: nothing is moved out of the slot. The reference is only used to find the storage and to clear
        // the slot.
        let this = unsafe { self.get_unchecked_mut() };
        // SAFETY: `vtable` is set, so the storage contains a future of its type, which `put` has pinned there:
        // the slot is pinned, and the future is dropped before the storage is used again.
        let poll = unsafe { (vtable.poll)(this.storage.0.as_mut_ptr().cast(), cx) };
        if poll.is_ready() {
            this.drop_future();
        }
        Some(poll)
    }

    /// Writes `future`, which must fit, into the empty storage and polls it.
    #[inline]
    fn put<F>(self: Pin<&mut Self>, cx: &mut Context<'_>, future: F) -> Poll<T>
    where
        F: Future<Output = T> + Send + 'a,
    {
        assert!(size_of::<F>() <= IN_PLACE_BYTES && align_of::<F>() <= align_of::<Storage>());
        // SAFETY: nothing is moved out of the slot.
        let this = unsafe { self.get_unchecked_mut() };
        let place: *mut F = this.storage.0.as_mut_ptr().cast();
        // SAFETY: the storage is large enough and aligned, as asserted above. It is empty, so no future is
        // overwritten without being dropped.
        unsafe { place.write(future) };
        // Most calls end at their first poll and need no type erasure.
        let dropped_here = DropAs(place);
        // SAFETY: `place` holds an initialised `F`. It is pinned: the slot is, and `F` stays
        // there until it is dropped, by the guard here or, once `vtable` is set, with the slot.
        let poll = unsafe { Pin::new_unchecked(&mut *place) }.poll(cx);
        if poll.is_pending() {
            mem::forget(dropped_here);
            this.vtable = Some(const { &FutureVtable { poll: poll_as::<F>, drop: drop_as::<F> } });
        }
        poll
    }

    fn clear(self: Pin<&mut Self>) {
        // SAFETY: the future is dropped where it stands; nothing is moved.
        unsafe { self.get_unchecked_mut() }.drop_future();
    }

    /// Drops the stored future, if there is one.
    #[inline]
    fn drop_future(&mut self) {
        // Cleared first, so that a panicking drop is not repeated.
        if let Some(vtable) = self.vtable.take() {
            // SAFETY: `vtable` was set, so the storage contains a future of its type, and is cleared now.
            unsafe { (vtable.drop)(self.storage.0.as_mut_ptr().cast()) };
        }
    }
}

/// Drops the future in the storage, also if its first poll panics.
struct DropAs<F>(*mut F);

impl<F> Drop for DropAs<F> {
    #[inline]
    fn drop(&mut self) {
        // SAFETY: only `put` creates this guard, for a future that it has just written and that nothing else
        // drops unless the guard is forgotten.
        unsafe { self.0.drop_in_place() };
    }
}

/// # Safety
/// `storage` points to a pinned `F`.
unsafe fn poll_as<F: Future>(storage: *mut u8, cx: &mut Context<'_>) -> Poll<F::Output> {
    // SAFETY: see above.
    unsafe { Pin::new_unchecked(&mut *storage.cast::<F>()) }.poll(cx)
}

/// # Safety
/// `storage` points to a pinned `F` that is not used again.
unsafe fn drop_as<F>(storage: *mut u8) {
    // SAFETY: see above.
    unsafe { storage.cast::<F>().drop_in_place() };
}

impl<T: 'static> Drop for Slot<'_, T> {
    #[inline]
    fn drop(&mut self) {
        self.drop_future();
    }
}

impl<T: 'static> Default for Slot<'_, T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: 'static> fmt::Debug for Slot<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Slot").field("has_future", &self.vtable.is_some()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, poll_fn, ready};
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::Waker;

    use super::*;

    fn cx() -> Context<'static> {
        Context::from_waker(Waker::noop())
    }

    /// Ready at the second poll; has at least `BYTES` bytes.
    async fn at_second_poll<const BYTES: usize>(value: Arc<String>) -> usize {
        let ballast = [1u8; BYTES];
        let borrowed = &ballast;
        let mut polled = false;
        poll_fn(|_| if mem::replace(&mut polled, true) { Poll::Ready(()) } else { Poll::Pending })
            .await;
        value.len() + borrowed.iter().map(|byte| usize::from(*byte)).sum::<usize>()
    }

    #[test]
    fn a_future_completes_and_is_dropped_in_the_slot() {
        fn run<const BYTES: usize>() {
            let value = Arc::new("text".to_owned());
            let mut slot = pin!(Slot::new());
            let start = slot.as_mut().start(&mut cx(), || at_second_poll::<BYTES>(value.clone()));
            assert_eq!((start, Arc::strong_count(&value)), (Poll::Pending, 2));
            assert_eq!(slot.as_mut().poll(&mut cx()), Some(Poll::Ready(4 + BYTES)));
            assert_eq!(Arc::strong_count(&value), 1);
            assert_eq!(slot.as_mut().poll(&mut cx()), None, "the slot is empty");
        }
        run::<8>();
        run::<{ 4 * IN_PLACE_BYTES }>();
    }

    #[test]
    fn a_new_future_replaces_the_previous_one() {
        let value = Arc::new(String::new());
        let mut slot = pin!(Slot::new());
        assert_eq!(slot.as_mut().start(&mut cx(), || ready(1)), Poll::Ready(1));
        let held = value.clone();
        let waiting = slot.as_mut().start(&mut cx(), || async move {
            let _held = held;
            pending().await
        });
        assert!(waiting.is_pending());
        assert_eq!(slot.as_mut().start(&mut cx(), || ready(2)), Poll::Ready(2));
        assert_eq!(Arc::strong_count(&value), 1, "the previous one was dropped");
    }

    #[test]
    fn dropping_a_slot_drops_its_future() {
        let value = Arc::new(String::new());
        {
            let mut slot = pin!(Slot::new());
            let start = slot.as_mut().start(&mut cx(), || at_second_poll::<8>(value.clone()));
            assert!(start.is_pending());
        }
        assert_eq!(Arc::strong_count(&value), 1);
    }

    #[test]
    fn a_panic_during_creation_or_poll_leaks_nothing() {
        let value = Arc::new(String::new());
        {
            let mut slot = pin!(Slot::new());
            let making = catch_unwind(AssertUnwindSafe(|| {
                let make = || -> std::future::Ready<()> { panic!("while making") };
                slot.as_mut().start(&mut cx(), make)
            }));
            assert!(making.is_err());
            let held = value.clone();
            let polling = catch_unwind(AssertUnwindSafe(|| {
                slot.as_mut().start(&mut cx(), || async move {
                    let _held = held;
                    panic!("while polling")
                })
            }));
            assert!(polling.is_err());
        }
        assert_eq!(Arc::strong_count(&value), 1);
    }

    #[test]
    fn a_future_may_borrow_and_need_a_large_alignment() {
        #[repr(align(64))]
        struct Aligned(u64);
        let seen = Cell::new(0);
        let number = 7u64;
        let borrowed = &number;
        let mut slot = pin!(Slot::new());
        let poll = slot.as_mut().start(&mut cx(), || async {
            let aligned = Aligned(*borrowed);
            assert_eq!(&raw const aligned as usize % 64, 0);
            ready(()).await;
            aligned.0
        });
        if let Poll::Ready(number) = poll {
            seen.set(number);
        }
        assert_eq!(seen.get(), 7);
    }
}
