use std::time::{Duration, Instant};

use super::CountingAllocator;
use super::alloc::Allocated;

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
