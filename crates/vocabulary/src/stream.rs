//! The names of streams, and tags. A category and a key go in; an escaped name comes out, which differs for different
//! keys.

mod key_check;
mod key_kind;

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use uuid::Uuid;

pub(crate) use self::key_check::check_event_key;
pub use self::key_check::{check_ids, check_key};
pub use self::key_kind::{KeyKind, KeyType, KindOf, NotAKey};
use crate::{Fault, StreamPlace};

/// A category of streams, usually an aggregate.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a category of streams",
    label = "not an aggregate",
    note = "name an aggregate, or put `#[aggregate(name = \"…\")]` on the impl block with the event \
            methods of `{Self}`"
)]
pub trait Stream: 'static {
    /// The name of the category, such as `order`.
    const CATEGORY: &'static str;

    /// Some if it is an aggregate with indexes.
    #[doc(hidden)]
    const INDEX_CHECK: Option<crate::IndexCheck> = None;

    /// Where in its stream the event with this name may be; none if nothing folds it. `Tx::append` and `publish`
    /// refuse any other place.
    fn place_of(event: &str) -> Option<StreamPlace> {
        let _ = event;
        Some(StreamPlace::Any)
    }

    /// False if the stream is known to fold no event with this current or former name.
    #[doc(hidden)]
    fn may_fold(event: &str) -> bool {
        let _ = event;
        true
    }

    /// Refuses a `key` that has another type than the keys of the events, if those are known.
    #[doc(hidden)]
    fn check_key(key: &dyn StreamKey, stream: &StreamName) -> Result<(), Fault> {
        let _ = (key, stream);
        Ok(())
    }
}

/// The name of a stream: its category and the parts of its key, such as `order/0198…`.
///
/// `%` and `/` are percent-encoded within parts, so that different keys have different names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamName(Arc<str>);

/// Larger buffers are freed after use.
const BUFFER_MAX: usize = 1024;

thread_local! {
    static BUFFER: Cell<String> = const { Cell::new(String::new()) };
}

impl StreamName {
    /// The stream of `key` in the category `S`.
    pub fn of<S: Stream>(key: &(impl StreamKey + ?Sized)) -> Self {
        Self::new(S::CATEGORY, key)
    }

    /// The stream of `key` in a category given by name.
    pub fn new(category: &str, key: &(impl StreamKey + ?Sized)) -> Self {
        Self::of_parts(category, &key)
    }

    fn of_parts(category: &str, key: &dyn StreamKey) -> Self {
        // Built in a buffer first, since the length is not known and the name is allocated once.
        let mut buffer = BUFFER.take();
        buffer.clear();
        push_escaped(&mut buffer, category);
        key.parts(&mut |part| {
            buffer.push('/');
            push_escaped(&mut buffer, part);
        });
        let name = Self(buffer.as_str().into());
        if buffer.capacity() <= BUFFER_MAX {
            BUFFER.set(buffer);
        }
        name
    }

    /// Wraps a stored name.
    pub fn from_stored(name: impl Into<Arc<str>>) -> Self {
        Self(name.into())
    }

    /// The whole name, escaped.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The category, escaped.
    pub fn category(&self) -> &str {
        // Categories are short, so a plain loop is faster than a search.
        &self.0[..self.0.bytes().position(|byte| byte == b'/').unwrap_or(self.0.len())]
    }

    /// The key as the program has written it. A key of several parts is as in the name: escaped, and joined by `/`.
    ///
    /// ```
    /// use catga_vocabulary::StreamName;
    ///
    /// assert_eq!(StreamName::new("note", "50% a/b").key(), "50% a/b");
    /// assert_eq!(StreamName::new("note", &("a/b", 7)).key(), "a%2Fb/7");
    /// ```
    pub fn key(&self) -> Cow<'_, str> {
        key_text(self.0.split_once('/').unwrap_or_default().1)
    }

    /// The names that a `key` from an operator may stand for: first the key with this text, and then, if that is
    /// another one, the key that a name shows in this way.
    ///
    /// ```
    /// use catga_vocabulary::StreamName;
    ///
    /// let names = StreamName::readings("note", "a/b");
    /// assert_eq!(names, [StreamName::new("note", "a/b"), StreamName::new("note", &("a", "b"))]);
    /// ```
    pub fn readings(category: &str, key: &str) -> Vec<Self> {
        let is_escaped = key
            .split('%')
            .skip(1)
            .all(|escape| escape.starts_with("2F") || escape.starts_with("25"));
        let mut shown = String::new();
        push_escaped(&mut shown, category);
        for part in key.split('/') {
            shown.push('/');
            if is_escaped { shown.push_str(part) } else { push_escaped(&mut shown, part) }
        }
        let mut names = vec![Self::new(category, key), Self::from_stored(shown)];
        names.dedup();
        names
    }
}

/// Reverses the escaping of a key that has one part.
pub fn key_text(stored: &str) -> Cow<'_, str> {
    if stored.contains('%') && !stored.contains('/') {
        stored.replace("%2F", "/").replace("%25", "%").into()
    } else {
        stored.into()
    }
}

/// The most bytes of the name of a job or of a step.
pub(crate) const NAME_BYTES_MAX: usize = 512;

/// Joins and escapes the parts of a job's or a step's name, like those of a stream name. Checks the length.
pub(crate) fn checked_name(name: &(impl StreamKey + ?Sized)) -> Result<String, String> {
    let mut joined = String::new();
    let mut separator = "";
    name.parts(&mut |part| {
        joined.push_str(std::mem::replace(&mut separator, "/"));
        push_escaped(&mut joined, part);
    });
    match joined.len() {
        0 => Err("its name is empty".to_owned()),
        1..=NAME_BYTES_MAX => Ok(joined),
        bytes => Err(format!("its name has {bytes} bytes, and the limit is {NAME_BYTES_MAX}")),
    }
}

pub(crate) fn push_escaped(out: &mut String, part: &str) {
    if memchr::memchr2(b'/', b'%', part.as_bytes()).is_none() {
        return out.push_str(part);
    }
    for c in part.chars() {
        match c {
            '/' => out.push_str("%2F"),
            '%' => out.push_str("%25"),
            c => out.push(c),
        }
    }
}

crate::format_by!(Display for StreamName, |name, f| f.write_str(&name.0));

crate::format_by!(Debug for StreamName, |name, f| fmt::Debug::fmt(&name.0, f));

/// The key of a stream within its category: text, an integer, an id or a tuple of them.
///
/// `#[derive(Id)]` implements it for a newtype.
///
/// A read of an aggregate fails with `internal` if its key has the wrong type: if it has more or fewer parts than the
/// key of the events, an id of another type, or a part of another type with which no event can have that stream. Text
/// may stand for any part, and so may the value inside an id.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be the key of a stream or the name of a step",
    note = "use text, an integer of a fixed width (`u64`, not `usize`), a `Uuid`, a tuple of them, or a newtype with `#[derive(Id)]`"
)]
pub trait StreamKey {
    /// Calls `part` with each part of the key, in order.
    fn parts(&self, part: &mut dyn FnMut(&str));

    /// What is known about the parts of all keys of this type.
    #[doc(hidden)]
    fn key_type() -> KeyType
    where
        Self: Sized,
    {
        KeyType::UNKNOWN
    }

    /// Calls `part` with the type of each part of the key, in order.
    #[doc(hidden)]
    fn part_types(&self, part: &mut dyn FnMut(KeyType)) {
        part(KeyType::UNKNOWN);
    }
}

impl StreamKey for str {
    fn parts(&self, part: &mut dyn FnMut(&str)) {
        part(self);
    }

    fn part_types(&self, part: &mut dyn FnMut(KeyType)) {
        part(KeyType::plain(KeyKind::Text, "str"));
    }
}

impl StreamKey for String {
    fn parts(&self, part: &mut dyn FnMut(&str)) {
        part(self);
    }

    fn key_type() -> KeyType {
        KeyType::plain(KeyKind::Text, "String")
    }

    fn part_types(&self, part: &mut dyn FnMut(KeyType)) {
        part(Self::key_type());
    }
}

impl StreamKey for Uuid {
    fn parts(&self, part: &mut dyn FnMut(&str)) {
        part(self.as_hyphenated().encode_lower(&mut Uuid::encode_buffer()));
    }

    fn key_type() -> KeyType {
        KeyType::plain(KeyKind::Uuid, "Uuid")
    }

    fn part_types(&self, part: &mut dyn FnMut(KeyType)) {
        part(Self::key_type());
    }
}

impl<T: StreamKey + ?Sized> StreamKey for &T {
    fn parts(&self, part: &mut dyn FnMut(&str)) {
        (**self).parts(part);
    }

    fn part_types(&self, part: &mut dyn FnMut(KeyType)) {
        (**self).part_types(part);
    }
}

macro_rules! integer_keys {
    ($($integer:ty),*) => {$(
        impl StreamKey for $integer {
            fn parts(&self, part: &mut dyn FnMut(&str)) {
                part(&self.to_string());
            }

            fn key_type() -> KeyType {
                KeyType::plain(KeyKind::Integer, stringify!($integer))
            }

            fn part_types(&self, part: &mut dyn FnMut(KeyType)) {
                part(Self::key_type());
            }
        }
    )*};
}

integer_keys!(u8, u16, u32, u64, u128, i8, i16, i32, i64, i128);

macro_rules! tuple_keys {
    ($($name:ident $index:tt),*) => {
        impl<$($name: StreamKey),*> StreamKey for ($($name,)*) {
            fn parts(&self, part: &mut dyn FnMut(&str)) {
                $(self.$index.parts(part);)*
            }

            fn part_types(&self, part: &mut dyn FnMut(KeyType)) {
                $(self.$index.part_types(part);)*
            }
        }
    };
}

tuple_keys!(A 0, B 1);
tuple_keys!(A 0, B 1, C 2);
tuple_keys!(A 0, B 1, C 2, D 3);

/// A key and a value that mark events of any stream: `#[event(tag = customer_id)]`.
///
/// A handler that decides from a read model narrows its append condition with `tx.require(tag)`. Events that have
/// another value of that tag then cause no conflict. (Dynamic consistency boundaries: Sara Pellegrini, "Killing the
/// aggregate", 2023.)
///
/// A tag is named after its field. So if another event calls the customer `buyer`, require both tags. Values are
/// compared exactly: to ignore case, tag a field that has the value in lower case.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Clone, Default)]
/// # struct Order;
/// # #[aggregate(name = "order")]
/// # impl Order { fn placed(&mut self, _event: &Placed) {} }
/// #[derive(Event, Serialize, Deserialize)]
/// #[event(name = "order.placed", stream = Order, key = order, tag = customer)]
/// struct Placed { order: Uuid, customer: String }
///
/// fn place(customer: String, tx: &mut Tx) {
///     tx.require(Tag::new("customer", &customer));
///     // Count the customer's open orders in a read model here, and reject one too many.
///     tx.append(Placed { order: tx.new_id(), customer });
/// }
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Tag(Arc<str>);

impl Tag {
    /// The tag `key` with `value`, such as `customer_id` and the customer's id.
    pub fn new(key: &str, value: &(impl StreamKey + ?Sized)) -> Self {
        Self(StreamName::new(key, value).0)
    }

    /// Wraps a stored tag.
    pub fn from_stored(tag: impl Into<Arc<str>>) -> Self {
        Self(tag.into())
    }

    /// The whole tag, escaped.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

crate::format_by!(Display for Tag, |tag, f| f.write_str(&tag.0));

crate::format_by!(Debug for Tag, |tag, f| fmt::Debug::fmt(&tag.0, f));

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_keys_have_different_names() {
        let names = [
            StreamName::new("order", "a/b"),
            StreamName::new("order", &("a", "b")),
            StreamName::new("order", "a%2Fb"),
            StreamName::new("order/a", "b"),
            StreamName::new("order", &("a", "", "b")),
        ];
        for (i, left) in names.iter().enumerate() {
            for right in &names[i + 1..] {
                assert_ne!(left, right);
            }
        }
        assert_eq!(names[1].as_str(), "order/a/b");
        assert_eq!(names[1].category(), "order");
        assert_eq!(StreamName::new("n", &7u32).as_str(), "n/7");
    }
}
