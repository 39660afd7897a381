//! Reports the recorded types of a node that would be read back as another variant of an `untagged` enum. It is no
//! error, since such values may be in the journal already.

use catga_core::sorted::VecMap;
use catga_core::{AlikeVariants, Request};
use parking_lot::Mutex;

use crate::{Finding, FindingCode};

/// The findings, by the name of a message and its part.
#[derive(Debug, Default)]
pub(crate) struct AmbiguousTypes(Mutex<VecMap<(&'static str, &'static str), Finding>>);

impl AmbiguousTypes {
    pub(crate) fn add_command<M: Request>(&self) {
        self.add(M::NAME, "command", AlikeVariants::of::<M>());
        self.add(M::NAME, "reply", AlikeVariants::of::<M::Reply>());
        self.add(M::NAME, "rejection", AlikeVariants::of::<M::Error>());
    }

    pub(super) fn add(&self, name: &'static str, part: &'static str, found: Option<AlikeVariants>) {
        let Some(AlikeVariants { path, within }) = found else { return };
        let place = if path.is_empty() { String::new() } else { format!(" at `{path}`") };
        let message = format!(
            "the {part} of `{name}` has an `untagged` enum{place} (in `{within}`) that reads one of its variants \
             as an earlier one; give the enum a tag, and declare the stored schema as a past version"
        );
        let finding = FindingCode::VariantsAlike.finding(message).with("message", name);
        self.0.lock().insert((name, part), finding.with("part", part));
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        self.0.lock().values().cloned().collect()
    }
}
