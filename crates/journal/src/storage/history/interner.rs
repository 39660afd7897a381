use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The maximum number of interned names, more than any program declares. Names come with entries,
/// so a faulty log must not grow the set without bound.
const NAMES_MAX: usize = 4096;

/// Interns the names of event types.
#[derive(Debug, Default)]
pub(super) struct Interner {
    known: BTreeSet<Arc<str>>,
    /// The last name: a run of equal names needs no lookup.
    last: Option<Arc<str>>,
}

impl Interner {
    pub(super) fn intern(&mut self, name: Cow<'static, str>) -> Arc<str> {
        if let Some(last) = &self.last
            && **last == *name
        {
            return Arc::clone(last);
        }
        let shared = match self.known.get(&*name) {
            Some(known) => Arc::clone(known),
            None => self.insert(name.into()),
        };
        self.last = Some(Arc::clone(&shared));
        shared
    }

    fn insert(&mut self, name: Arc<str>) -> Arc<str> {
        if self.known.len() < NAMES_MAX {
            self.known.insert(Arc::clone(&name));
        }
        name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_names_share_one_allocation() {
        let mut names = Interner::default();
        let first = names.intern("a".into());
        let other = names.intern("b".into());
        assert_ne!(first, other);
        assert!(Arc::ptr_eq(&first, &names.intern("a".into())));
        assert!(Arc::ptr_eq(&first, &names.intern("a".into())));
    }
}
