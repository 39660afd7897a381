//! The streams, tags and read models on which the commands of all nodes conflict and wait.

use std::collections::BTreeMap;

use catga_host::BoxFuture;
use catga_runtime::{Contended, Performance, Question};
use serde::{Deserialize, Serialize};

use super::{WAIT, millis};
use crate::answers::answered;
use crate::{MissingNode, Monitor};

const HOT_STREAMS: Question = Question { name: "hot-streams", bytes_max: 256 << 10, wait: WAIT };

const LISTED_MAX: usize = 32;

/// The streams and tags with the most conflicts and waiting in the last minute, hottest first.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaHotStreams))]
pub struct HotStreams {
    pub(super) items: Vec<HotStream>,
    #[serde(flatten)]
    pub(super) totals: Totals,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaHotTotals))]
#[serde(rename_all = "camelCase")]
pub(super) struct Totals {
    /// The time that the counts cover.
    seconds: f64,
    /// The waiting on all streams and tags.
    pub(super) waited_ms: f64,
    missing: Vec<MissingNode>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaHotStream))]
pub(super) struct HotStream {
    /// The stream, the tag or the read model. A viewer does not get it.
    #[cfg_attr(feature = "schemas", schema(required = false))]
    pub(super) name: String,
    #[serde(flatten)]
    pub(super) heat: Heat,
}

/// All that a viewer gets of a stream.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaStreamHeat))]
#[serde(rename_all = "camelCase")]
pub(super) struct Heat {
    /// The category of the stream; null for a tag or a read model.
    pub(super) category: Option<String>,
    /// The read model or the indexes by which the commands decide; null for a stream or a tag.
    pub(super) view: Option<String>,
    /// The commands that waited for their turn.
    pub(super) commands: u64,
    /// The sum of their waits.
    pub(super) waited_ms: f64,
    /// The attempts that lost against another command.
    conflicts: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct OfNode {
    items: Vec<HotStream>,
    seconds: f64,
    waited_ms: f64,
}

#[derive(Serialize)]
struct ForViewers {
    items: Vec<Heat>,
    #[serde(flatten)]
    totals: Totals,
}

pub(super) fn answer(monitor: &Monitor) {
    monitor.answer(HOT_STREAMS, |monitor: Monitor, (): ()| async move {
        let own = Performance::of(monitor.node());
        let (total, hottest) = own.hot_streams(LISTED_MAX);
        let items = hottest.iter().map(|((subject, name), counts)| HotStream {
            name: name.as_str().to_owned(),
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

impl HotStreams {
    pub(super) fn of(monitor: &Monitor) -> BoxFuture<'_, Self> {
        Box::pin(async move {
            let (nodes, missing): (Vec<OfNode>, _) =
                answered(monitor.ask_all(HOT_STREAMS, &()).await);
            let mut totals = Totals { seconds: 0.0, waited_ms: 0.0, missing };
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
            let weight = |it: &HotStream| it.heat.waited_ms + it.heat.conflicts as f64;
            items.sort_by(|one, other| weight(other).total_cmp(&weight(one)));
            items.truncate(LISTED_MAX);
            Self { items, totals }
        })
    }

    /// The list without the names of streams and tags.
    pub fn for_viewers(self) -> impl Serialize {
        ForViewers {
            items: self.items.into_iter().map(|it| it.heat).collect(),
            totals: self.totals,
        }
    }
}
