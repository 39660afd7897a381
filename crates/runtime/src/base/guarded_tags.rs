//! Warns when a guard on a tag may have missed an event, because another release recorded the event without the tag.
//!
//! A guard is a handler's condition that no event with a certain tag is recorded after a certain offset. Suppose that a
//! new release adds the tag `email` to an event, and puts a guard on that tag. During the upgrade, an old node may
//! record that event without the tag, and the guard does not notice it.
//!
//! The node may learn of the guard first, or of the untagged event first. So it remembers both for each tag, and
//! compares their offsets whenever either changes.

use std::collections::BTreeMap;

use catga_core::Offset;
use parking_lot::Mutex;

use crate::FindingCode;
use crate::base::context::NodeContext;

/// At most this many tag names are tracked. A program may compute the names, so their number needs a limit.
const NAMES_MAX: usize = 1024;

/// What the node knows about each tag, by the name of the tag.
#[derive(Debug, Default)]
pub(crate) struct GuardedTags(Mutex<BTreeMap<String, TagUses>>);

/// The guards on one tag, and the events that lack the tag.
#[derive(Debug, Default)]
struct TagUses {
    /// Where the earliest guard on the tag starts: it watches for events after this offset.
    guarded_after: Option<Offset>,
    /// The newest event that lacks the tag and is not reported yet.
    untagged: Option<UntaggedEvent>,
}

/// An event that was recorded without a tag. Of two such events, the later one compares as greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct UntaggedEvent {
    offset: Offset,
    name: &'static str,
}

/// Notes a guard that watches for events with `tag` after the offset `after`.
pub(crate) fn note_guard(node: &NodeContext, tag: &str, after: Offset) {
    update_and_check(node, tag, &|uses| {
        let earliest = uses.guarded_after.unwrap_or(after).min(after);
        uses.guarded_after = Some(earliest);
    });
}

/// Notes an event that was recorded without `tag`. `event` is the offset and the name of the event.
pub(crate) fn note_untagged(node: &NodeContext, tag: &str, event: (Offset, &'static str)) {
    let (offset, name) = event;
    let event = UntaggedEvent { offset, name };
    update_and_check(node, tag, &|uses| uses.untagged = uses.untagged.max(Some(event)));
}

/// Applies `update` to what is known about `tag`. Then warns if an untagged event lies after the start of a guard.
fn update_and_check(node: &NodeContext, tag: &str, update: &dyn Fn(&mut TagUses)) {
    let mut tags = node.guarded_tags.0.lock();
    if !tags.contains_key(tag) && tags.len() < NAMES_MAX {
        tags.insert(tag.to_owned(), TagUses::default());
    }
    // Once `NAMES_MAX` tags are tracked, further tags are not checked.
    let Some(uses) = tags.get_mut(tag) else { return };
    update(uses);

    // The event is taken out, so that it is reported only once.
    let guarded_after = uses.guarded_after;
    let missed =
        uses.untagged.take_if(|event| guarded_after.is_some_and(|after| event.offset > after));
    drop(tags);

    let Some(UntaggedEvent { offset, name: event }) = missed else { return };
    let message = format!(
        "a guard on the tag `{tag}` may have missed `{event}` at offset {offset}, which another release has recorded \
         without it; upgrade all nodes, and check what the handler has decided meanwhile"
    );
    let finding = FindingCode::EventsUntagged.finding(message).with("event", event);
    node.findings.warn(finding.with("tag", tag));
}
