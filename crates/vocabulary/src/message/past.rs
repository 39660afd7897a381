use serde::de::DeserializeOwned;

use crate::{DecodeError, Format};

/// A past schema of an event, of a stored command or of its reply.
///
/// `#[derive(Past)]` implements it. An event lists its past schemas in `#[event(past = PlacedV1)]`, and readers
/// get recorded events upcast to the current one. A command lists its own in `past`, and those of its reply in
/// `past_reply`.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// # #[derive(Clone, Default)]
/// # struct Order;
/// # #[aggregate(name = "order")]
/// # impl Order { fn placed(&mut self, _event: &Placed) {} }
/// use catga::Past;
///
/// #[derive(Event, Serialize, Deserialize)]
/// #[event(name = "order.placed", version = 2, stream = Order, key = order, past = PlacedV1)]
/// struct Placed { order: u64, cents: u64 }
///
/// #[derive(Past, Deserialize)]
/// #[past(name = "order.placed", version = 1)]
/// struct PlacedV1 { order: u64, euros: u64 }
///
/// impl From<PlacedV1> for Placed {
///     fn from(past: PlacedV1) -> Self {
///         Self { order: past.order, cents: past.euros * 100 }
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a past schema of an event",
    note = "derive `Past` on `{Self}`: `#[derive(Past, Deserialize)]` with `#[past(name = \
            \"order.placed\", version = 1)]`"
)]
pub trait Past: DeserializeOwned + 'static {
    /// The name under which the events were recorded.
    const NAME: &'static str;
    /// The schema version.
    const VERSION: u32;
    /// The stored fields and variants that it drops on purpose, as paths such as `lines.note`.
    const RETIRED: &'static [&'static str] = &[];
    /// The names of its fields; empty if they are not known.
    #[doc(hidden)]
    const FIELDS: &'static [&'static str] = &[];
    /// The format of the payloads.
    type Format: Format;

    /// The upcaster to `E` for events that were recorded as `name` with the version `schema`; none unless that
    /// is this schema.
    fn reader<E: MadeOf<Self>>(name: &str, schema: u32) -> Option<ReadPast<E>> {
        let matches = name == Self::NAME && schema == Self::VERSION;
        matches.then_some(|payload| Self::Format::decode_stored::<Self>(payload).map(E::made_of))
    }
}

/// An event to which the past schema `P` can be upcast, by `From<P>`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be upcast from the past schema `{P}`",
    label = "no conversion from this past schema",
    note = "write `impl From<{P}> for {Self}`"
)]
pub trait MadeOf<P>: Sized {
    /// Upcasts the event.
    fn made_of(past: P) -> Self;
}

// So that the compiler shows the note of `MadeOf` and not the missing `From`.
#[diagnostic::do_not_recommend]
impl<P, E: From<P>> MadeOf<P> for E {
    fn made_of(past: P) -> Self {
        past.into()
    }
}

/// Decodes the payload of a past schema and upcasts it.
pub type ReadPast<E> = fn(payload: &[u8]) -> Result<E, DecodeError>;

/// The most versions that [`next_past`] tries, since a version may be a date.
const NEXT_VERSIONS_MAX: usize = 1024;

/// The upcaster of the first past schema between `version` and `current`. A version without a past schema of its own
/// was read as that one, while that was current.
#[doc(hidden)]
pub fn next_past<T>(version: u32, current: u32, past: impl Fn(u32) -> Option<T>) -> Option<T> {
    (version..current).take(NEXT_VERSIONS_MAX).find_map(past)
}

/// Checks the past schemas of the event `name` with the current `version`: each is a name and a version.
/// Called at compile time.
///
/// # Panics
/// When two schemas, past or current, have the same name and version.
#[track_caller]
pub const fn check_shapes(name: &str, version: u32, shapes: &[(&str, u32)]) {
    let mut at = 0;
    while at < shapes.len() {
        let (past, written) = shapes[at];
        assert!(
            written != version || !is_same(past, name),
            "this event is still written in the version of a past schema: raise its `version`"
        );
        let mut before = 0;
        while before < at {
            assert!(
                written != shapes[before].1 || !is_same(past, shapes[before].0),
                "two past schemas of this event have the same name and version"
            );
            before += 1;
        }
        at += 1;
    }
}

/// Checks the past schemas of the command `name` with the current `version`, or those of its reply. Called at
/// compile time.
///
/// # Panics
/// When a schema has another name than the command, or its version is a duplicate or not lower than `version`.
#[track_caller]
pub const fn check_command_shapes(name: &str, version: u32, shapes: &[(&str, u32)]) {
    let mut at = 0;
    while at < shapes.len() {
        let (past, written) = shapes[at];
        assert!(
            is_same(past, name),
            "a past schema has another name than its command: keep the `name`, since idempotency keys and sagas belong to it"
        );
        assert!(
            written < version,
            "a past schema is not older than its command: raise the `version` of the command"
        );
        let mut before = 0;
        while before < at {
            assert!(
                written != shapes[before].1,
                "two past schemas of this command have the same version"
            );
            before += 1;
        }
        at += 1;
    }
}

/// Checks the `names` of the events that one aggregate, projection or table folds. Called at compile time.
///
/// # Panics
/// When two are the same.
#[track_caller]
pub const fn check_folded_names(mut names: &[&str]) {
    while let [name, others @ ..] = names {
        let mut at = 0;
        while at < others.len() {
            assert!(
                !is_same(name, others[at]),
                "two events of this block have the same `name`, so both methods would fold each of them: rename one"
            );
            at += 1;
        }
        names = others;
    }
}

/// A const `==` for text.
const fn is_same(one: &str, other: &str) -> bool {
    let one = one.as_bytes();
    let other = other.as_bytes();
    let mut at = 0;
    while at < one.len() && at < other.len() && one[at] == other[at] {
        at += 1;
    }
    at == one.len() && at == other.len()
}

/// Counts the names in `lists`.
pub const fn count_names(lists: &[&[&'static str]]) -> usize {
    let mut count = 0;
    let mut list = 0;
    while list < lists.len() {
        count += lists[list].len();
        list += 1;
    }
    count
}

/// Concatenates the names in `lists`. `COUNT` is their total number.
pub const fn join_names<const COUNT: usize>(lists: &[&[&'static str]]) -> [&'static str; COUNT] {
    let mut names = [""; COUNT];
    let mut next = 0;
    let mut list = 0;
    while list < lists.len() {
        let mut at = 0;
        while at < lists[list].len() {
            names[next] = lists[list][at];
            next += 1;
            at += 1;
        }
        list += 1;
    }
    names
}
