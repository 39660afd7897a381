use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Personal;
use crate::{Fault, Format, Person, Wire};

thread_local! {
    /// The people whose data is decrypted while this thread serializes.
    static CURRENT: RefCell<Option<Decryption>> = const { RefCell::new(None) };
    /// True while this thread deserializes the request of a caller.
    pub(super) static READS_REQUEST: Cell<bool> = const { Cell::new(false) };
}

/// Decrypts the personal data in a response while it is serialized.
///
/// The people in a value are known only once it is serialized. So it is serialized twice if it has personal data:
/// after the first time, the caller loads the [`missing`](Self::missing) people.
#[derive(Debug, Default)]
pub struct Decryption {
    /// None for a person who was erased.
    people: BTreeMap<Arc<str>, Option<Person>>,
    missing: BTreeSet<Arc<str>>,
}

impl Decryption {
    /// Calls `write`, which serializes a value on this thread. Personal data of an unknown or erased person is
    /// serialized as none.
    pub fn serialize<R>(&mut self, write: impl FnOnce() -> R) -> R {
        /// Takes the state back, also after a panic.
        struct Restore<'a>(&'a mut Decryption);
        impl Drop for Restore<'_> {
            fn drop(&mut self) {
                *self.0 = CURRENT.take().unwrap_or_default();
            }
        }
        CURRENT.replace(Some(std::mem::take(self)));
        let _restore = Restore(self);
        write()
    }

    /// Calls `read`, which deserializes a request on this thread. Personal data in it is an error: it may be that of
    /// any person, and a response would decrypt it.
    #[inline]
    pub fn refuse_in<R>(read: impl FnOnce() -> R) -> R {
        /// Ends the refusal, also after a panic.
        struct Restore(bool);
        impl Drop for Restore {
            #[inline]
            fn drop(&mut self) {
                READS_REQUEST.set(self.0);
            }
        }
        let _restore = Restore(READS_REQUEST.replace(true));
        read()
    }

    /// Takes the ids of the people whose data was serialized, but who have not been added yet.
    pub fn missing(&mut self) -> BTreeSet<Arc<str>> {
        std::mem::take(&mut self.missing)
    }

    /// Adds a person; none if the person was erased.
    pub fn add(&mut self, id: Arc<str>, person: Option<Person>) {
        self.people.insert(id, person);
    }
}

/// Decrypts `data` if this thread serializes for a caller; the inner value is none for an erased person.
pub(super) fn decrypt<T: Wire, F: Format>(
    data: &Personal<T, F>,
) -> Option<Result<Option<T>, Fault>> {
    // The borrow ends before the value is serialized, which may have personal data itself.
    let person = CURRENT.with_borrow_mut(|current| {
        let decryption = current.as_mut()?;
        let known = decryption.people.get(&data.person.stored).cloned();
        if known.is_none() {
            decryption.missing.insert(data.person.stored.clone());
        }
        Some(known.flatten())
    })?;
    Some(person.map(|person| person.decrypt(data)).transpose())
}
