//! Stable sorts and a binary search, as thin shells over functions of indexes.

use std::cmp::Ordering;
use std::mem;

/// Compares the items at two indexes.
type Compare<'a> = &'a mut dyn FnMut(usize, usize) -> Ordering;

/// Sorts like [`slice::sort`]. It allocates, unless the items are in order already.
pub fn sort<T: Ord>(items: &mut [T]) {
    sort_by(items, T::cmp);
}

/// Sorts like [`slice::sort_by_key`], at the cost of [`sort`].
pub fn sort_by_key<T, K: Ord>(items: &mut [T], mut key: impl FnMut(&T) -> K) {
    sort_by(items, |one, other| key(one).cmp(&key(other)));
}

/// Sorts like [`slice::sort_by`], at the cost of [`sort`].
pub fn sort_by<T>(items: &mut [T], mut compare: impl FnMut(&T, &T) -> Ordering) {
    let order = order(items.len(), &mut |one, other| compare(&items[one], &items[other]));
    permute(order, &mut |one, other| items.swap(one, other));
}

/// Sorts, and keeps the last of equal items, as `collect` into a B-tree does.
pub(super) fn sort_distinct<T>(items: &mut Vec<T>, compare: fn(&T, &T) -> Ordering) {
    sort_by(items, compare);
    let mut kept = 0;
    for index in 0..items.len() {
        if index + 1 == items.len() || compare(&items[index], &items[index + 1]).is_ne() {
            items.swap(kept, index);
            kept += 1;
        }
    }
    items.truncate(kept);
}

/// Searches like [`slice::binary_search_by`]. Inlining lets the optimizer remove the dynamic call.
#[inline]
pub(super) fn search(len: usize, compare: &dyn Fn(usize) -> Ordering) -> Result<usize, usize> {
    let (mut start, mut end) = (0, len);
    while start < end {
        let middle = start + (end - start - 1) / 2;
        match compare(middle) {
            Ordering::Less => start = middle + 1,
            Ordering::Equal => return Ok(middle),
            Ordering::Greater => end = middle,
        }
    }
    Err(start)
}

/// The indexes in the order of their items, or none if no item has to move.
fn order(len: usize, compare: Compare<'_>) -> Vec<usize> {
    if (1..len).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }
    let mut order: Vec<_> = (0..len).collect();
    order.sort_by(|one, other| compare(*one, *other));
    order
}

/// Moves the item at `order[place]` to each `place`, one cycle after the other.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut place = start;
        loop {
            let source = mem::replace(&mut order[place], place);
            if source == start {
                break;
            }
            swap(place, source);
            place = source;
        }
    }
}
