/// Like [`slice::partition_point`], for the indexes below `len`.
pub(crate) fn partition_point(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let mut low = 0;
    let mut high = len;
    while low < high {
        let middle = low + (high - low) / 2;
        if is_before(middle) { low = middle + 1 } else { high = middle }
    }
    low
}

/// As [`partition_point`], in fewer steps if the result is small.
#[inline]
pub(crate) fn gallop(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let mut start = 0;
    let mut step = 1;
    while start + step <= len && is_before(start + step - 1) {
        start += step;
        step *= 2;
    }
    start + partition_point((step - 1).min(len - start), |index| is_before(start + index))
}
