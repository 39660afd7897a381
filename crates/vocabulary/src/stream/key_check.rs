//! Refuses a key of the wrong type, which would name a stream that never exists, or an unrelated one.
//!
//! | the key | example, for events with the key `(String, InvoiceId)` and `InvoiceId(u64)` | |
//! |---|---|---|
//! | has more or fewer parts | `"acme"` | refused |
//! | has an id of another type | `("acme", OrderId(1))` | refused |
//! | has a part of another type, and no event can have its stream | `(1, "acme")` | refused |
//! | spells a possible stream in other types | `("acme", 1)`, `("acme", "1")` | accepted |
//! | differs only by text, which may come from a client | `("acme", "one")` | accepted, and finds nothing |

use std::any::TypeId;
use std::cell::RefCell;

use uuid::Uuid;

use super::{KeyKind, KeyType, StreamKey, StreamName};
use crate::{Aggregate, EventVisitor, Fault, StreamEvent, StreamPlace};

/// The name and the type of a field of an event's key.
type Field = (&'static str, KeyType);

thread_local! {
    /// The types of each aggregate and key that have passed [`check_ids`]. A check allocates, and a command must not.
    static FITTING: RefCell<Vec<(TypeId, TypeId)>> = const { RefCell::new(Vec::new()) };
}

/// Checks that an event of `A` can have `key`, whose stream is `stream`.
///
/// # Errors
/// `internal` if the key has the wrong type.
pub fn check_key<A: Aggregate>(key: &dyn StreamKey, stream: &StreamName) -> Result<(), Fault> {
    let mut check = KeyCheck { key, stream, fits: false, expected: None };
    A::visit_events(&mut check);
    check.result().map_err(Fault::internal)
}

/// As [`check_key`], if `key` has an id. Call it before a read: an id of another type may have the value of a stream
/// that exists. Any other wrong key finds nothing, so its check can wait until then.
///
/// # Errors
/// `internal` if the key has the wrong type.
pub fn check_ids<A: Aggregate, K: StreamKey + ?Sized>(
    key: &K,
    stream: &StreamName,
) -> Result<(), Fault> {
    let mut has_id = false;
    key.part_types(&mut |part| has_id |= part.id.is_some());
    let types = (TypeId::of::<A>(), typeid::of::<K>());
    if has_id && !FITTING.with_borrow(|fitting| fitting.contains(&types)) {
        check_key::<A>(&key, stream)?;
        FITTING.with_borrow_mut(|fitting| fitting.push(types));
    }
    Ok(())
}

/// As [`check_key`], for one type of event.
pub(crate) fn check_event_key<E: StreamEvent>(
    key: &dyn StreamKey,
    stream: &StreamName,
) -> Result<(), String> {
    let mut check = KeyCheck { key, stream, fits: false, expected: None };
    check.visit::<E>(StreamPlace::Any);
    check.result()
}

struct KeyCheck<'a> {
    key: &'a dyn StreamKey,
    stream: &'a StreamName,
    /// True if one of the visited events can have the key.
    fits: bool,
    /// The key of the first event that does not fit.
    expected: Option<Vec<Field>>,
}

impl EventVisitor for KeyCheck<'_> {
    fn visit<E: StreamEvent>(&mut self, _place: StreamPlace) {
        // An event with a `past_stream` may have had any key.
        self.fits |= E::CATEGORIES.len() > 1;
        if !self.fits {
            self.compare(E::key_fields(), E::PAST_FIELDS);
        }
    }
}

impl KeyCheck<'_> {
    fn compare(&mut self, fields: Vec<Field>, past_schemas: &[&[&str]]) {
        let had_other_key = |past: &&[&str]| fields.iter().any(|(name, _)| !past.contains(name));
        self.fits = fields.is_empty()
            || fields.iter().any(|(_, field)| field.kind == KeyKind::Unknown)
            || past_schemas.iter().any(had_other_key)
            || self.has_types_of(&fields);
        if !self.fits {
            self.expected.get_or_insert(fields);
        }
    }

    fn has_types_of(&self, fields: &[Field]) -> bool {
        if self.stream.as_str().bytes().filter(|byte| *byte == b'/').count() != fields.len() {
            return false;
        }
        let mut has_other_id = false;
        let mut has_other_kind = false;
        let mut remaining = fields.iter();
        self.key.part_types(&mut |given| {
            // An unknown type may have several parts, so the fields of the later parts are unknown too.
            if given.kind == KeyKind::Unknown {
                remaining = [].iter();
            }
            let Some((_, field)) = remaining.next() else { return };
            has_other_id |= given.id.zip(field.id).is_some_and(|(given, field)| given != field);
            has_other_kind |= given.kind != field.kind && given.kind != KeyKind::Text;
        });
        !has_other_id && (!has_other_kind || self.has_values_of(fields))
    }

    fn has_values_of(&self, fields: &[Field]) -> bool {
        let mut parts = self.stream.as_str().split('/').skip(1).zip(fields);
        parts.all(|(part, (_, field))| match field.kind {
            KeyKind::Integer => part.parse::<i128>().is_ok() || part.parse::<u128>().is_ok(),
            KeyKind::Uuid => part.len() == 36 && Uuid::try_parse(part).is_ok(),
            KeyKind::Text | KeyKind::Unknown => true,
        })
    }

    fn result(self) -> Result<(), String> {
        match &self.expected {
            Some(fields) if !self.fits => Err(self.refusal(fields)),
            _ => Ok(()),
        }
    }

    #[cold]
    fn refusal(&self, fields: &[Field]) -> String {
        let mut given = Vec::new();
        self.key.part_types(&mut |part| given.push(part.name));
        let expected: Vec<_> =
            fields.iter().map(|(name, field)| format!("{name}: {}", field.name)).collect();
        format!(
            "the key of {} has the wrong type ({}); pass the key as ({}), or add `past_stream` to an event whose key \
             has changed",
            self.stream,
            given.join(", "),
            expected.join(", ")
        )
    }
}
