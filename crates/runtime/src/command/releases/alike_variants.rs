//! Reports a recorded type with an `untagged` enum that would read one of its variants back as another.
//!
//! For example, in an `untagged` enum with `Paid { amount }` and `Refunded { amount }`, every refund is read back as a
//! payment. This is a finding and not an error, since such values may already be in the journal.

use std::collections::BTreeMap;

use catga_core::{AlikeVariants, Request};
use parking_lot::Mutex;

use crate::{Finding, FindingCode};

/// The findings about the commands and events of a node that contain such an enum.
#[derive(Debug, Default)]
pub(crate) struct AmbiguousTypes(Mutex<BTreeMap<MessagePart, Finding>>);

/// Identifies the type that a finding is about.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct MessagePart {
    /// The name of the command or the event.
    name: &'static str,
    /// "command", "reply", "rejection" or "event".
    part: &'static str,
}

impl AmbiguousTypes {
    /// Checks the command `M`, its reply and its rejection.
    pub(crate) fn add_command<M: Request>(&self) {
        self.add(M::NAME, "command", AlikeVariants::of::<M>());
        self.add(M::NAME, "reply", AlikeVariants::of::<M::Reply>());
        self.add(M::NAME, "rejection", AlikeVariants::of::<M::Error>());
    }

    /// Stores a finding about a `part` of the message `name`, if an ambiguous enum was `found` in that part.
    pub(super) fn add(&self, name: &'static str, part: &'static str, found: Option<AlikeVariants>) {
        let Some(AlikeVariants { path, within }) = found else { return };
        let place = if path.is_empty() { String::new() } else { format!(" at `{path}`") };
        let message = format!(
            "the {part} of `{name}` has an `untagged` enum{place} (in `{within}`) that reads one of its variants \
             as an earlier one; give the enum a tag, and declare the stored schema as a past version"
        );
        let finding = FindingCode::VariantsAlike.finding(message).with("message", name);
        self.0.lock().insert(MessagePart { name, part }, finding.with("part", part));
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        self.0.lock().values().cloned().collect()
    }
}
