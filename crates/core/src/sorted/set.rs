//! An ordered set in one vector.

use std::borrow::Borrow;
use std::{fmt, ops, slice, vec};

use super::sort::{search, sort_distinct};

/// A set with the methods, order and `Debug` output of a `BTreeSet`, which is read as a sorted slice.
///
/// Inserting or removing an item moves all later ones. So use it only if its size is bounded, or if
/// it is collected once and then read.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct VecSet<T>(Vec<T>);

impl<T> VecSet<T> {
    /// An empty set, which has not allocated.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Removes all items.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Keeps only the items that `keep` accepts.
    pub fn retain(&mut self, keep: impl FnMut(&T) -> bool) {
        self.0.retain(keep);
    }
}

impl<T: Ord> VecSet<T> {
    /// Whether `item` is in the set.
    pub fn contains<Q: Ord + ?Sized>(&self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        self.find(item).is_ok()
    }

    /// Adds `item`, and returns whether it is new.
    pub fn insert(&mut self, item: T) -> bool {
        let Err(index) = self.find(&item) else { return false };
        self.0.insert(index, item);
        true
    }

    /// Removes `item`, and returns whether it was in the set.
    pub fn remove<Q: Ord + ?Sized>(&mut self, item: &Q) -> bool
    where
        T: Borrow<Q>,
    {
        let Ok(index) = self.find(item) else { return false };
        self.0.remove(index);
        true
    }

    /// The items that are not in `other`, in ascending order.
    pub fn difference<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a T> {
        self.0.iter().filter(move |item| !other.contains::<T>(item))
    }

    fn find<Q: Ord + ?Sized>(&self, item: &Q) -> Result<usize, usize>
    where
        T: Borrow<Q>,
    {
        let items = self.0.as_slice();
        search(items.len(), &|index| Q::cmp(items[index].borrow(), item))
    }
}

impl<T> ops::Deref for VecSet<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<T> Default for VecSet<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T: fmt::Debug> fmt::Debug for VecSet<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(&self.0).finish()
    }
}

impl<T: Ord> FromIterator<T> for VecSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        // `collect` would compile its specializations for each iterator.
        let mut all = Vec::new();
        for item in items {
            all.push(item);
        }
        sort_distinct(&mut all, T::cmp);
        Self(all)
    }
}

impl<T: Ord> Extend<T> for VecSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, items: I) {
        for item in items {
            self.insert(item);
        }
    }
}

impl<T> IntoIterator for VecSet<T> {
    type Item = T;
    type IntoIter = vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, T> IntoIterator for &'a VecSet<T> {
    type Item = &'a T;
    type IntoIter = slice::Iter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}
