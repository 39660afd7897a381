use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::hint::black_box;

/// The system allocator, which also counts the allocations of each thread. A test program that calls [`allocated`]
/// must use it as its `#[global_allocator]`.
#[derive(Clone, Copy, Debug)]
pub struct CountingAllocator;

/// The allocations of a thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allocated {
    /// The size of the largest allocation, in bytes. It reveals a length that was trusted without a check.
    pub largest: usize,
    /// The total size of all allocations, including freed ones.
    pub total: usize,
}

thread_local! {
    /// The bytes that the thread has allocated and not freed, and their peak.
    static HELD: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
    static ALLOCATED: Cell<Allocated> = const { Cell::new(Allocated { largest: 0, total: 0 }) };
}

/// Runs `run`, and returns its result and the allocations of this thread.
///
/// # Panics
/// If the global allocator is not [`CountingAllocator`].
pub fn allocated<T>(run: impl FnOnce() -> T) -> (T, Allocated) {
    ALLOCATED.set(Allocated::default());
    drop(black_box(Box::new([0_u8; 2])));
    assert_eq!(
        ALLOCATED.get().largest,
        2,
        "the test program must have `CountingAllocator` as its allocator"
    );
    ALLOCATED.set(Allocated::default());
    let result = run();
    (result, ALLOCATED.get())
}

/// The most bytes by which the heap of this thread has grown since the last call.
pub fn take_heap_peak() -> usize {
    HELD.take().1.unsigned_abs()
}

fn hold(change: isize) {
    let _ = HELD.try_with(|held| held.update(|(now, peak)| (now + change, peak.max(now + change))));
}

fn count(bytes: usize) {
    hold(bytes as isize);
    // The value may be destroyed already while the thread ends.
    let _ = ALLOCATED.try_with(|allocated| {
        let Allocated { largest, total } = allocated.get();
        allocated.set(Allocated { largest: largest.max(bytes), total: total + bytes });
    });
}

// SAFETY: every call is passed on to the system allocator unchanged.
#[allow(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        hold(-(layout.size() as isize));
        count(bytes);
        unsafe { System.realloc(pointer, layout, bytes) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        hold(-(layout.size() as isize));
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[global_allocator]
    static ALLOCATOR: CountingAllocator = CountingAllocator;

    #[test]
    fn all_allocations_are_counted() {
        let ((), none) = allocated(|| ());
        assert_eq!(none, Allocated::default());
        let (_, some) = allocated(|| {
            let small = black_box(vec![1_u8; 100]);
            let reserved = black_box(Vec::<u64>::with_capacity(1000));
            let mut grows = black_box(vec![0_u8; 10]);
            grows.reserve_exact(20);
            (small, reserved, grows)
        });
        assert_eq!(some, Allocated { largest: 8000, total: 100 + 8000 + 10 + 30 });
    }
}
