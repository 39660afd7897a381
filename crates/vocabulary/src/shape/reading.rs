//! What a type has said while it read a made-up value. Serde makes errors without a context, so they go to a
//! thread-local variable. That also reaches into the buffer of `flatten`, `tag` and `untagged`.

use std::any::TypeId;
use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;
use std::{fmt, thread};

use serde::de::{Error, Expected, Unexpected};

use super::feed::{Reader, Root};

/// Ends the recursion of an `untagged` enum that has itself as a variant.
const COMPLAINTS_MAX: usize = 1000;

pub(super) type Names = &'static [&'static str];

thread_local! {
    static CURRENT: RefCell<Reading> = RefCell::default();
    static IS_READING: Cell<bool> = const { Cell::new(false) };
}

/// One error of a type.
#[derive(Debug)]
pub(super) enum Complaint {
    /// It has reached the hole.
    Wants(Wanted),
    /// At the hole is a `Personal` with this content.
    Personal(Root),
    /// A field is missing.
    Lacks(&'static str),
    /// The field with this written name was given twice.
    Twice(&'static str),
    /// A text is none of these variants.
    Variants(Names),
    UnknownField,
    /// A list is too short or too long.
    Length,
    /// A value is of a wrong kind.
    Misfit,
    /// The type's own check has failed.
    Refused,
    /// No variant of an `untagged` enum fits.
    NoVariant,
}

/// What a type expects at the hole.
#[derive(Debug, Default)]
pub(super) struct Wanted {
    /// In the words of its visitor.
    pub(super) text: String,
    /// The visitor of a struct or an enum, with its fields or variants. Serde's buffer hides them.
    pub(super) listed: Option<(TypeId, Names)>,
}

/// The default is a reading that says nothing, as after a panic.
#[derive(Debug, Default)]
pub(super) struct Reading {
    pub(super) complaints: Vec<Complaint>,
    pub(super) is_accepted: bool,
    /// The type at the hole, if it can be asked by itself.
    pub(super) inner: Option<Reader>,
    /// True if a set is at the hole. Serde's buffer hides that.
    pub(super) is_set: bool,
    /// Tells which field has read the last key. Its aliases have the same number.
    pub(super) field: Option<u64>,
    /// The same for a variant that was named after that key.
    pub(super) variant: Option<u64>,
}

impl Reading {
    /// Runs the program's code on a made-up value. `read` returns none if the type refuses it.
    pub(super) fn of<T>(read: impl FnOnce() -> Option<T>) -> (Self, Option<T>) {
        silence_panics();
        IS_READING.set(true);
        let result = panic::catch_unwind(AssertUnwindSafe(read));
        IS_READING.set(false);
        let reading = CURRENT.take();
        match result {
            Ok(read) => (Self { is_accepted: read.is_some(), ..reading }, read),
            Err(_) => (Self::default(), None),
        }
    }

    pub(super) fn change(change: impl FnOnce(&mut Self)) {
        CURRENT.with_borrow_mut(change);
    }

    pub(super) fn first(&self) -> Option<&Complaint> {
        self.complaints.first()
    }

    /// The complaints without those of wrappers that replace an error with their own, as `Private` does.
    pub(super) fn causes(&self) -> &[Complaint] {
        let is_cause = |complaint: &Complaint| !matches!(complaint, Complaint::Refused);
        let last = self.complaints.iter().rposition(is_cause);
        &self.complaints[..last.map_or(0, |last| last + 1)]
    }

    pub(super) fn has_reached_hole(&self) -> bool {
        self.complaints.iter().any(Complaint::is_at_hole)
    }

    /// True if no part was refused. What surrounds the value may be incomplete.
    pub(super) fn fits(&self) -> bool {
        self.is_accepted || matches!(self.first(), Some(Complaint::Lacks(_) | Complaint::Length))
    }
}

impl Complaint {
    pub(super) fn is_at_hole(&self) -> bool {
        matches!(self, Self::Wants(_) | Self::Personal(_))
    }
}

/// Keeps the hook from reporting a panic at a made-up value, which is no fault of the program.
fn silence_panics() {
    static HOOK: Once = Once::new();
    if cfg!(panic = "abort") || thread::panicking() {
        return;
    }
    HOOK.call_once(|| {
        let report = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_READING.get() {
                report(info);
            }
        }));
    });
}

/// Names the content of a `Personal` that has failed to read a value, in case that was a hole.
#[cold]
pub(crate) fn note_personal(content: Root) {
    if !IS_READING.get() {
        return;
    }
    Reading::change(|reading| {
        if let Some(last @ Complaint::Wants(_)) = reading.complaints.last_mut() {
            *last = Complaint::Personal(content);
        }
    });
}

/// The error of a [`Feed`](super::feed::Feed). What it says is in the current reading.
#[derive(Debug)]
pub(super) struct Noted;

pub(super) fn note(complaint: Complaint) -> Noted {
    let count = CURRENT.with_borrow_mut(|reading| {
        reading.complaints.push(complaint);
        reading.complaints.len()
    });
    if count > COMPLAINTS_MAX {
        panic::resume_unwind(Box::new(()));
    }
    Noted
}

fn note_custom(message: &dyn fmt::Display) -> Noted {
    let is_untagged = message.to_string().starts_with("data did not match any variant");
    note(if is_untagged { Complaint::NoVariant } else { Complaint::Refused })
}

impl Error for Noted {
    fn custom<T: fmt::Display>(message: T) -> Self {
        note_custom(&message)
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        if found != Unexpected::NewtypeStruct {
            return note(Complaint::Misfit);
        }
        note(Complaint::Wants(Wanted { text: expected.to_string(), listed: None }))
    }

    fn invalid_value(_: Unexpected<'_>, _: &dyn Expected) -> Self {
        note(Complaint::Misfit)
    }

    fn invalid_length(_: usize, _: &dyn Expected) -> Self {
        note(Complaint::Length)
    }

    fn unknown_variant(_: &str, variants: Names) -> Self {
        note(Complaint::Variants(variants))
    }

    fn unknown_field(_: &str, _: Names) -> Self {
        note(Complaint::UnknownField)
    }

    fn missing_field(field: &'static str) -> Self {
        note(Complaint::Lacks(field))
    }

    fn duplicate_field(field: &'static str) -> Self {
        note(Complaint::Twice(field))
    }
}

crate::format_by!(Display for Noted, |_, f| f.write_str("the made-up value does not fit"));

impl std::error::Error for Noted {}
