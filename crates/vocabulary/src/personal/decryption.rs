use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use crate::{Person, split_shard_mark};

thread_local! {
    /// The people whose data is decrypted while this thread serializes.
    static CURRENT: RefCell<Option<Decryption>> = const { RefCell::new(None) };
    static ORIGIN: Cell<Origin> = const { Cell::new(Origin::Unknown) };
}

/// Where the values come from that a thread deserializes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// The code of the program, which may parse what a caller has sent. Refused, unless Catga reads stored data.
    Unknown,
    Stored,
    /// Refused, even if a format of Catga decodes it.
    Outside,
    /// A line of an import, which an operator has sent. Accepted, and noted.
    Watched,
    /// The same, after a value was read.
    Seen,
}

/// Restores the origin, also after a panic.
struct FormerOrigin(Origin);

impl Drop for FormerOrigin {
    #[inline]
    fn drop(&mut self) {
        ORIGIN.set(self.0);
    }
}

/// True if this thread may not deserialize personal data.
pub(super) fn is_refused() -> bool {
    matches!(ORIGIN.get(), Origin::Outside | Origin::Unknown)
}

/// Notes that this thread has deserialized personal data.
pub(super) fn note_read() {
    if ORIGIN.get() == Origin::Watched {
        ORIGIN.set(Origin::Seen);
    }
}

/// Decrypts the personal data in a response while it is serialized.
///
/// The people in a value are known only once it is serialized. So it is serialized twice if it has personal data:
/// after the first time, the caller loads the [`missing`](Self::missing) people.
#[derive(Debug, Default)]
pub struct Decryption {
    /// By the id, and the shard if the key is only for its values. None for a person who was erased.
    people: HashMap<(Arc<str>, Option<u16>), Option<Person>>,
    /// One value for each person and shard.
    missing: BTreeMap<(Arc<str>, u16), Bytes>,
    form: PersonalForm,
}

/// How a [`Decryption`] serializes a decrypted value.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default)]
pub enum PersonalForm {
    /// Alone, as in a response.
    #[default]
    Value,
    /// With the id of its person, as in an export.
    WithPerson,
    /// Encrypted again, so that an imported value gets the bytes that a handler would give it.
    Encrypted,
}

impl Decryption {
    #[doc(hidden)]
    pub fn in_form(form: PersonalForm) -> Self {
        Self { form, ..Self::default() }
    }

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
        let _former = FormerOrigin(ORIGIN.replace(Origin::Outside));
        read()
    }

    /// Calls `read`, which deserializes stored data.
    #[doc(hidden)]
    #[inline]
    pub fn allow_stored_in<R>(read: impl FnOnce() -> R) -> R {
        let _stored = Self::allow_stored();
        read()
    }

    /// As [`allow_stored_in`](Self::allow_stored_in), until the result is dropped. Do not hold it across an `await`.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn allow_stored() -> impl Sized {
        (ORIGIN.get() == Origin::Unknown).then(|| FormerOrigin(ORIGIN.replace(Origin::Stored)))
    }

    /// Calls `read`, which deserializes a message from outside. The flag is true if it has read personal data.
    #[doc(hidden)]
    pub fn watch_in<R>(read: impl FnOnce() -> R) -> (R, bool) {
        let _former = FormerOrigin(ORIGIN.replace(Origin::Watched));
        (read(), ORIGIN.get() == Origin::Seen)
    }

    /// Takes the ids of the people whose data was serialized, but who have not been added yet.
    pub fn missing(&mut self) -> BTreeSet<Arc<str>> {
        self.missing_values().into_iter().map(|(id, _)| id).collect()
    }

    /// As [`missing`](Self::missing), with one encrypted value for each key of a person.
    #[doc(hidden)]
    pub fn missing_values(&mut self) -> Vec<(Arc<str>, Bytes)> {
        std::mem::take(&mut self.missing).into_iter().map(|((id, _), value)| (id, value)).collect()
    }

    /// Adds the person for one of those values.
    #[doc(hidden)]
    pub fn add_for(&mut self, (id, value): &(Arc<str>, Bytes), person: Option<Person>) {
        self.people.insert((id.clone(), Some(split_shard_mark(value).0)), person);
    }

    /// Adds a person; none if the person was erased.
    pub fn add(&mut self, id: Arc<str>, person: Option<Person>) {
        self.people.insert((id, None), person);
    }
}

/// The form and the person `id`, if this thread decrypts what it serializes. An erased person is none.
pub(super) fn current(id: &Arc<str>, value: &Bytes) -> Option<(PersonalForm, Option<Person>)> {
    // The borrow ends before the value is serialized, which may have personal data itself.
    CURRENT.with_borrow_mut(|current| {
        let decryption = current.as_mut()?;
        let (shard, _) = split_shard_mark(value);
        let find = |shard| decryption.people.get(&(id.clone(), shard));
        let known = find(Some(shard)).or_else(|| find(None)).cloned();
        if known.is_none() {
            decryption.missing.entry((id.clone(), shard)).or_insert_with(|| value.clone());
        }
        Some((decryption.form, known.flatten()))
    })
}
