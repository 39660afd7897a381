//! Counts the allocations and the time of some work.

#![allow(
    unsafe_code,
    reason = "an allocator is an unsafe trait; this one only counts and hands on"
)]

#[cfg(not(feature = "mimalloc"))]
use std::alloc::System as Underlying;
use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

#[cfg(feature = "mimalloc")]
use mimalloc::MiMalloc as Underlying;

/// Counts allocations of all threads while `count` runs; otherwise only forwards, so that measured
/// times are those of the underlying allocator.
pub(crate) struct CountingAllocator {
    inner: Underlying,
}

/// Number and size of allocations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Allocated {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
}

static ON: AtomicBool = AtomicBool::new(false);
static COUNT: AtomicU64 = AtomicU64::new(0);
static BYTES: AtomicU64 = AtomicU64::new(0);

impl CountingAllocator {
    pub(crate) const fn new() -> Self {
        Self { inner: Underlying }
    }

    /// Starts counting.
    fn start() {
        COUNT.store(0, Ordering::Relaxed);
        BYTES.store(0, Ordering::Relaxed);
        ON.store(true, Ordering::SeqCst);
    }

    /// Stops counting and returns the result.
    fn stop() -> Allocated {
        ON.store(false, Ordering::SeqCst);
        Allocated { count: COUNT.load(Ordering::Relaxed), bytes: BYTES.load(Ordering::Relaxed) }
    }
}

fn note(bytes: usize) {
    if ON.load(Ordering::Relaxed) {
        COUNT.fetch_add(1, Ordering::Relaxed);
        BYTES.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

// SAFETY: every call is forwarded to the underlying allocator with the same arguments; counting
// neither allocates nor panics.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        note(layout.size());
        // SAFETY: the caller upholds the contract of the underlying allocator.
        unsafe { self.inner.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        note(layout.size());
        // SAFETY: as above.
        unsafe { self.inner.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, place: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        note(size.saturating_sub(layout.size()));
        // SAFETY: as above; the pointer is from the underlying allocator.
        unsafe { self.inner.realloc(place, layout, size) }
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        // SAFETY: as above; the pointer is from the underlying allocator.
        unsafe { self.inner.dealloc(place, layout) }
    }
}

/// Cost of some work.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) took: Duration,
    /// Zero unless counted.
    pub(crate) allocated: Allocated,
}

/// Runs `work` and measures it. With `count` it counts allocations, which makes the time less
/// precise.
pub(crate) fn measured(count: bool, work: impl FnOnce()) -> Cost {
    if count {
        CountingAllocator::start();
        let start = Instant::now();
        work();
        let took = start.elapsed();
        let allocated = CountingAllocator::stop();
        return Cost { took, allocated };
    }
    let start = Instant::now();
    work();
    Cost { took: start.elapsed(), allocated: Allocated::default() }
}
