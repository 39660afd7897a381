//! Finds `untagged` enums with two variants of one type, of which serde reads the second as the first.
//!
//! Serde shows no variant of such an enum. But given a value that fits none, it makes an error for each, which says
//! what the variant expects. Errors are made without a context, so the search is in thread-local variables.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::{fmt, iter};

use serde::Deserializer;
use serde::de::value::MapDeserializer;
use serde::de::{Error, Expected, Unexpected};

/// The type names of a seed or a visitor, and of its value.
type Decoder = (&'static str, &'static str);

thread_local! {
    static CURRENT: Cell<Decoder> = const { Cell::new(("", "")) };
    static SUSPECTS: RefCell<Vec<Decoder>> = const { RefCell::new(Vec::new()) };
    static TESTED: Cell<Option<Decoder>> = const { Cell::new(None) };
    static EXPECTED: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Returns the result of `decode`, and the path of a type with such an enum. Decodes again up to each suspect.
pub(super) fn search<T>(decode: impl Fn() -> T) -> (T, Option<&'static str>) {
    TESTED.set(None);
    SUSPECTS.take();
    let decoded = decode();
    let found = SUSPECTS.take().into_iter().find(|&suspect| {
        TESTED.set(Some(suspect));
        EXPECTED.take();
        decode();
        let all = EXPECTED.take();
        all.iter().enumerate().any(|(at, it)| all[..at].contains(it))
    });
    (decoded, found.map(|(_, name)| name))
}

/// Notes that `D` begins to decode a `T`. If it is the tested suspect, returns an empty map to decode instead.
pub(super) fn enter<'de, D, T>() -> Option<impl Deserializer<'de, Error = Mismatch>> {
    CURRENT.set((type_name::<D>(), type_name::<T>()));
    (TESTED.get() == Some(CURRENT.get())).then(|| {
        TESTED.set(None);
        MapDeserializer::new(iter::empty::<((), ())>())
    })
}

/// Notes that the current decoder takes any kind of value, as that of an `untagged` enum does.
pub(super) fn suspect() {
    SUSPECTS.with_borrow_mut(|all| {
        if !all.contains(&CURRENT.get()) {
            all.push(CURRENT.get());
        }
    });
}

#[derive(Debug)]
pub(super) struct Mismatch;

impl Error for Mismatch {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self
    }

    fn invalid_type(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        // All unit variants are written alike.
        let text = Some(expected.to_string()).filter(|it| !it.starts_with("unit variant"));
        EXPECTED.with_borrow_mut(|all| all.push(text.unwrap_or_default()));
        Self
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("no variant matches")
    }
}

impl std::error::Error for Mismatch {}
