//! Warns when a bounded table or queue of the node has reached 80% of its limit. Each warning says what will happen at
//! the limit, and most say what an operator can do about it.

use std::time::Duration;

use catga_engine::RememberedKeys;
use catga_journal::FillLevel;

use crate::base::status::approximately;
use crate::{Finding, FindingCode, Node};

/// A table is nearly full from this percentage of its limit on.
const WARN_PERCENT: usize = 80;

/// Adds a finding for each table that is nearly full.
pub(crate) fn add_findings(node: &Node, found: &mut Vec<Finding>) {
    let context = &node.0.context;
    let mut add = |what: &'static str, warning: Option<String>| {
        if let Some(warning) = warning {
            found.push(FindingCode::NearlyFull.finding(warning).with("what", what));
        }
    };

    add("keys", keys_warning(context.journal.keys(), context.limits.keys));
    add("dead letters", dead_letters_warning(node).or_else(|| overflow_warning(node)));
    for level in node.held() {
        add(level.what, warning(&level));
    }
}

/// The warning for the subscriber or the SQL table with the most failed events, if their number is near the limit.
///
/// The limit applies per subscriber, and not per caller. So the failed events of a single caller can reach it, and the
/// subscriber then stops for all callers.
fn dead_letters_warning(node: &Node) -> Option<String> {
    let most = node.0.context.limits.dead_letters;

    // Only the node that runs a subscriber knows its current counts.
    let owned = node.subscribers().into_iter().filter(|status| status.is_owner);
    let of_subscribers = owned.map(|status| FailedEvents {
        source: status.name,
        dead: status.limited_letters,
        deferred: status.deferred,
    });
    let of_tables = node.0.tables.dead_letters().map(|(source, dead)| FailedEvents {
        source,
        dead,
        deferred: 0,
    });
    let fullest = of_subscribers.chain(of_tables).max_by_key(FailedEvents::count)?;
    is_nearly_full(fullest.count(), most).then(|| fullest.warning(most))
}

/// The warning for a subscriber whose dead letters near `limits.sends`, which bounds those that hold up no event.
fn overflow_warning(node: &Node) -> Option<String> {
    let most = node.0.context.limits.sends;
    let owned = node.subscribers().into_iter().filter(|status| status.is_owner);
    let counts = owned.map(|status| (status.dead_letters - status.limited_letters, status.name));
    let (count, source) = counts.max()?;
    is_nearly_full(count, most).then(|| {
        format!(
            "`{source}` holds {count} of {most} dead letters (`limits.sends`); at the limit it stops for all callers. \
             See `letters list --source {source}`, and retry or discard them"
        )
    })
}

/// The events of a subscriber or a table that count against `limits.dead_letters`.
struct FailedEvents {
    source: &'static str,
    dead: usize,
    /// The events that are still retried. `letters` neither lists nor changes them.
    deferred: usize,
}

impl FailedEvents {
    fn count(&self) -> usize {
        self.dead + self.deferred
    }

    fn warning(&self, most: usize) -> String {
        let Self { source, dead, deferred } = *self;
        let mut warning = format!(
            "`{source}` holds {} of {most} failed events (`limits.dead_letters`); at the limit it stops for all callers",
            self.count()
        );
        if dead > 0 {
            warning += &format!(
                ". Dead letters: {dead}; see `letters list --source {source}`, and retry or discard them"
            );
        }
        if deferred > 0 {
            warning += &format!(
                ". Events that are still retried: {deferred}; correct their cause, and `subscribers run {source}` \
                 retries them at once"
            );
        }
        warning
    }
}

fn is_nearly_full(count: usize, most: usize) -> bool {
    // An empty table gives no warning, even if its limit is zero.
    count > 0 && count.saturating_mul(100) >= most.saturating_mul(WARN_PERCENT)
}

/// The warning for the idempotency keys. Keys that have expired do not count.
fn keys_warning(keys: RememberedKeys, most: usize) -> Option<String> {
    let count = keys.current();
    is_nearly_full(count, most).then(|| {
        let next = approximately(Duration::from_millis(keys.next_expiry_ms));
        format!(
            "{count} of {most} idempotency keys (`limits.keys`) are in use; at the limit, commands \
             with new keys are rejected until the oldest key expires, in {next}. Raise the limit \
             on every node, at 300 bytes of memory for each key"
        )
    })
}

/// The warning for any other table or queue, if it has a limit and is nearly full.
fn warning(level: &FillLevel) -> Option<String> {
    let FillLevel { what, count, most } = *level;
    let most = most.filter(|most| is_nearly_full(count, *most))?;

    // What happens at the limit.
    let then = match what {
        // No warning for these two. `keys_warning` covers the keys, and it is normal under load for the log entries in
        // flight to reach their limit.
        "keys" | "entries under way" => return None,
        "commands" => "commands wait and are then rejected: the node has reached its capacity",
        "queued effects" => {
            "commands wait and are then rejected: the disk, or the network to the other nodes, is \
             too slow"
        }
        "KiB in the store" => {
            "commands are rejected, and no new leader can take over and cut the log: raise the \
             `maxmemory` of Redis first, then let the nodes cut the log (`Servers::cut_log`) and \
             remove members that will not come back"
        }
        "sends" => "commands that send others are rejected: raise `limits.sends`",
        "sends waiting for callees" | "sagas waiting for callees" => {
            "further jobs make attempts, each of which costs an effect: bring the slow or dead \
             application back"
        }
        "leases" => "further leases are refused: drop those that are not needed any more",
        "connections" => {
            "new clients get status 503: let clients reuse their connections, or raise the limits \
             of connections and open files"
        }
        "concurrent requests" => {
            "further requests get status 503: look for slow handlers, add nodes, or raise \
             `Routes::concurrent_requests`"
        }
        "links" | "connections of peers" => "no other node can connect to this one",
        _ => "new entries are rejected",
    };
    Some(format!("{what}: {count} of {most}; at the limit {then}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_give_a_warning_at_80_percent_of_their_limit() {
        let keys =
            |count, expired| RememberedKeys { count, expired, next_expiry_ms: 5 * 3_600_000 };
        assert_eq!(keys_warning(keys(799, 0), 1000), None);
        assert_eq!(keys_warning(keys(1000, 201), 1000), None, "expired keys do not count");
        let warning = keys_warning(keys(800, 0), 1000).expect("nearly full");
        for part in ["800 ", " 1000 ", "about 5 h", "`limits.keys`"] {
            assert!(warning.contains(part), "{warning}");
        }
    }

    #[test]
    fn a_table_gives_a_warning_before_it_is_full() {
        assert_eq!(warning(&FillLevel::new("commands", 79, 100)), None);
        assert_eq!(warning(&FillLevel::within_others("ids", 1_000_000)), None);
        assert_eq!(warning(&FillLevel::new("sends", 0, 0)), None);
        assert_eq!(warning(&FillLevel::new("entries under way", 4, 4)), None);
        let warning = warning(&FillLevel::new("commands", 80, 100)).expect("nearly full");
        assert!(warning.starts_with("commands: 80 of 100;"), "{warning}");
    }

    #[test]
    fn durations_are_rounded_up_to_a_readable_unit() {
        let text = |ms| approximately(Duration::from_millis(ms));
        assert_eq!(text(1), "1 s");
        assert_eq!(text(119_000), "119 s");
        assert_eq!(text(121_000), "about 3 min");
        assert_eq!(text(86_399_000), "about 24 h");
    }
}
