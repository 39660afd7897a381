use std::collections::HashMap;
use std::hash::Hash;

/// A map that allocates nothing for its first `N` entries, which is all that most transactions have.
#[derive(Debug)]
pub(super) struct SmallMap<K, V, const N: usize> {
    /// Filled from the front.
    first: [Option<(K, V)>; N],
    /// None until it is needed, since even an empty map takes time to drop.
    #[allow(clippy::box_collection, reason = "most transactions have none")]
    rest: Option<Box<HashMap<K, V>>>,
}

impl<K, V, const N: usize> Default for SmallMap<K, V, N> {
    fn default() -> Self {
        Self { first: [const { None }; N], rest: None }
    }
}

impl<K: Eq + Hash + Clone, V: Default, const N: usize> SmallMap<K, V, N> {
    pub(super) fn get(&self, key: &K) -> Option<&V> {
        let first = self.first.iter().flatten().find(|(own, _)| own == key);
        first.map(|(_, value)| value).or_else(|| self.rest.as_ref()?.get(key))
    }

    /// The value of `key`, which is added if it is missing.
    pub(super) fn entry(&mut self, key: &K) -> &mut V {
        match self.first.iter_mut().find(|slot| slot.as_ref().is_none_or(|(own, _)| own == key)) {
            Some(slot) => &mut slot.get_or_insert_with(|| (key.clone(), V::default())).1,
            None => self.rest.get_or_insert_default().entry(key.clone()).or_default(),
        }
    }

    /// Visits the entries in any order.
    pub(super) fn for_each(&mut self, mut visit: impl FnMut(&K, &mut V)) {
        self.first.iter_mut().flatten().for_each(|(key, value)| visit(key, value));
        if let Some(rest) = &mut self.rest {
            rest.iter_mut().for_each(|(key, value)| visit(key, value));
        }
    }
}
