use std::collections::BTreeMap;
use std::sync::Arc;

/// Numbers the names of event types. A number is smaller than a shared name, and has no count that the applier and
/// the readers would both write.
#[derive(Debug, Default)]
pub(super) struct Interner {
    names: Vec<Arc<str>>,
    numbers: BTreeMap<Arc<str>, NameNumber>,
    /// A run of equal names needs no lookup.
    last: NameNumber,
}

/// A name of an [`Interner`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct NameNumber(usize);

impl Interner {
    pub(super) fn intern(&mut self, name: &str) -> NameNumber {
        if self.names.get(self.last.0).is_none_or(|last| **last != *name) {
            self.last = self.numbers.get(name).copied().unwrap_or_else(|| self.insert(name.into()));
        }
        self.last
    }

    pub(super) fn name(&self, number: NameNumber) -> &Arc<str> {
        &self.names[number.0]
    }

    fn insert(&mut self, name: Arc<str>) -> NameNumber {
        let number = NameNumber(self.names.len());
        self.names.push(Arc::clone(&name));
        self.numbers.insert(name, number);
        number
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_names_have_one_number() {
        let mut names = Interner::default();
        let [a, b, again, repeated] = ["a", "b", "a", "a"].map(|name| names.intern(name));
        assert_eq!((again, repeated), (a, a));
        assert_eq!((&**names.name(a), &**names.name(b)), ("a", "b"));
    }
}
