//! Reports an event that lacks a tag, and was recorded after a handler began to rely on that tag. The node may learn
//! of either first.

use catga_core::Offset;
use catga_core::sorted::VecMap;
use parking_lot::Mutex;

use crate::FindingCode;
use crate::base::context::NodeContext;

/// The most names that are kept, since a program may compute them.
const NAMES_MAX: usize = 1024;

/// By the name of the tag.
#[derive(Debug, Default)]
pub(crate) struct GuardedTags(Mutex<VecMap<String, Uses>>);

#[derive(Debug, Default)]
struct Uses {
    /// Where the earliest guard begins.
    guarded: Option<Offset>,
    /// The last event without the tag that is not reported yet, and its name.
    untagged: Option<(Offset, &'static str)>,
}

/// Notes a guard that counts the events `after` an offset.
pub(crate) fn note_guard(node: &NodeContext, tag: &str, after: Offset) {
    note(node, tag, &|it| it.guarded = Some(it.guarded.unwrap_or(after).min(after)));
}

/// Notes the offset and the name of an `event` that lacks the tag.
pub(crate) fn note_untagged(node: &NodeContext, tag: &str, event: (Offset, &'static str)) {
    note(node, tag, &|it| it.untagged = it.untagged.max(Some(event)));
}

fn note(node: &NodeContext, tag: &str, change: &dyn Fn(&mut Uses)) {
    let mut all = node.guarded_tags.0.lock();
    if !all.contains_key(tag) && all.len() < NAMES_MAX {
        all.insert(tag.to_owned(), Uses::default());
    }
    let Some(uses) = all.get_mut(tag) else { return };
    change(uses);
    let missed = uses.untagged.take_if(|(at, _)| uses.guarded.is_some_and(|after| *at > after));
    drop(all);
    let Some((offset, event)) = missed else { return };
    let message = format!(
        "a guard on the tag `{tag}` may have missed `{event}` at offset {offset}, which another release has recorded \
         without it; upgrade all nodes, and check what the handler has decided meanwhile"
    );
    let finding = FindingCode::EventsUntagged.finding(message).with("event", event);
    node.findings.warn(finding.with("tag", tag));
}
