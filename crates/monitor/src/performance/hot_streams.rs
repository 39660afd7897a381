//! The streams, tags and read models on which the commands of all nodes conflict and wait.

use std::collections::BTreeMap;

use catga_host::BoxFuture;
use catga_operator_api::performance::{Heat, HotStream, HotStreams, HotTotals};
use catga_runtime::{Contended, Performance, Question};
use serde::{Deserialize, Serialize};

use super::{WAIT, millis};
use crate::Monitor;
use crate::answers::answered;

const HOT_STREAMS: Question = Question { name: "hot-streams", bytes_max: 256 << 10, wait: WAIT };

const LISTED_MAX: usize = 32;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct OfNode {
    items: Vec<HotStream>,
    seconds: f64,
    waited_ms: f64,
}

pub(super) fn answer(monitor: &Monitor) {
    monitor.answer(HOT_STREAMS, |monitor: Monitor, (): ()| async move {
        let own = Performance::of(monitor.node());
        let (total, hottest) = own.hot_streams(LISTED_MAX);
        let items = hottest.iter().map(|((subject, name), counts)| HotStream {
            name: Some(name.as_str().to_owned()),
            heat: Heat {
                category: (*subject == Contended::Stream).then(|| name.category().to_owned()),
                view: (*subject == Contended::View).then(|| name.as_str().to_owned()),
                commands: counts.commands(),
                waited_ms: millis(counts.waited),
                conflicts: counts.conflicts,
            },
        });
        let seconds = own.covered().as_secs_f64();
        OfNode { items: items.collect(), seconds, waited_ms: millis(total.waited) }
    });
}

pub(super) fn gather(monitor: &Monitor) -> BoxFuture<'_, HotStreams> {
    Box::pin(async move {
        let (nodes, missing): (Vec<OfNode>, _) = answered(monitor.ask_all(HOT_STREAMS, &()).await);
        let mut totals = HotTotals { seconds: 0.0, waited_ms: 0.0, missing };
        let mut merged = BTreeMap::<_, Heat>::new();
        for node in nodes {
            totals.seconds = totals.seconds.max(node.seconds);
            totals.waited_ms += node.waited_ms;
            for HotStream { name, heat } in node.items {
                let key = (name, heat.category.is_some(), heat.view.is_some());
                let Some(sum) = merged.get_mut(&key) else {
                    merged.insert(key, heat);
                    continue;
                };
                sum.commands = sum.commands.saturating_add(heat.commands);
                sum.conflicts = sum.conflicts.saturating_add(heat.conflicts);
                sum.waited_ms += heat.waited_ms;
            }
        }
        let items = merged.into_iter().map(|((name, ..), heat)| HotStream { name, heat });
        let mut items: Vec<_> = items.collect();
        // As on each node, a conflict weighs as much as a millisecond.
        let weight = |stream: &HotStream| stream.heat.waited_ms + stream.heat.conflicts as f64;
        items.sort_by(|one, other| weight(other).total_cmp(&weight(one)));
        items.truncate(LISTED_MAX);
        HotStreams { items, totals }
    })
}
