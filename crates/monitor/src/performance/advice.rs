//! Turns the numbers of the last minutes into advice. Each rule quotes the numbers that it has found.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_operator_api::monitoring::{ClusterSeries, Metric};
use catga_operator_api::performance::{Advice, AdviceList, HotStreams, LastProfile};
use catga_runtime::Inventory;
use futures_util::future::join4;
use serde_json::Value;

use super::{hot_streams, profile};
use crate::{Monitor, SeriesQuery, Split};

/// Fewer commands say too little.
const COMMANDS_MIN: f64 = 100.0;

/// The syncs in a minute that make a disk slow, by their least milliseconds. A very slow disk makes few syncs.
const SLOW_SYNCS: [(&str, u32, f64); 2] = [("100ms", 100, 30.0), ("10ms", 10, 100.0)];

/// The share of the time in which tasks wait for a processor, from which that explains other waits.
const BUSY_PERCENT: f64 = 40.0;

/// The most that `replicate` and `show` should take on average.
const STAGE_MS_MAX: f64 = 20.0;

/// The most that commands should wait for one stream on average.
const WAIT_MS_MAX: f64 = 10.0;

const LONG_POLLS_MIN: u64 = 10;

/// How long a profile counts.
const PROFILE_AGE_MS_MAX: f64 = 600_000.0;

/// For how many minutes a lag must grow, and by how many effects in all.
const LAG_MINUTES: usize = 5;
const LAG_GROWTH_MIN: f32 = 100.0;

/// All that the rules read.
#[derive(Debug)]
pub(super) struct Evidence {
    pub(super) at: Duration,
    /// The last minute, as one point.
    minute: ClusterSeries,
    /// A point for each minute in which a lag must grow, and one before.
    minutes: ClusterSeries,
    hot_streams: HotStreams,
    profile: LastProfile,
    /// The projections and tables of the asked node.
    views: Vec<&'static str>,
}

impl Evidence {
    pub(super) async fn gather(monitor: &Monitor) -> Self {
        let minute = SeriesQuery::new(60, 1)
            .select(Metric::Commands, Split::Subject)
            .select(Metric::Stage, Split::Both)
            .select(Metric::SlowSyncs, Split::Both)
            .select(Metric::Processor, Split::Both)
            .select(Metric::Lag, Split::Subject);
        let minutes = SeriesQuery::new(60 * (LAG_MINUTES as u32 + 1), LAG_MINUTES as u32 + 1)
            .select(Metric::Commands, Split::Subject)
            .select(Metric::Lag, Split::Subject);
        let minute = monitor.series(&minute);
        let minutes = monitor.series(&minutes);
        let (minute, minutes, hot_streams, profile) =
            join4(minute, minutes, hot_streams::gather(monitor), profile::gather(monitor)).await;
        let readers =
            Inventory::of(monitor.node()).events.values().flat_map(|event| &event.readers);
        let views = readers.filter(|(kind, _)| matches!(*kind, "projection" | "table"));
        let mut views: Vec<_> = views.map(|(_, name)| *name).collect();
        views.sort();
        views.dedup();
        Self { at: monitor.node().host().now(), minute, minutes, hot_streams, profile, views }
    }

    pub(super) fn advice(&self, is_for_viewer: bool) -> AdviceList {
        let commands = commands(&self.minute);
        let mut advice = Vec::new();
        if commands >= COMMANDS_MIN {
            // A follower also waits in `show` for its disk and for the network, so only the first cause is named.
            advice = self.slow_disks();
            if advice.is_empty() {
                advice.extend(self.slow_network().or_else(|| self.slow_view()));
            }
            advice = advice
                .into_iter()
                .map(|advice| self.busy_processor(&advice).unwrap_or(advice))
                .collect();
        }
        advice.extend(self.hot_stream(is_for_viewer));
        advice.extend(self.blocking_code());
        advice.extend(self.growing_lags());
        AdviceList { advice, commands, missing: self.minute.missing.clone() }
    }

    /// Replaces `advice` about a disk or the network, whose times include the wait for a processor.
    fn busy_processor(&self, advice: &Advice) -> Option<Advice> {
        let seconds = f64::from((*self.minute.seconds.first()?)?);
        let waits = self
            .minute
            .of(Metric::Processor)
            .filter(|line| line.part.as_deref() == Some("waiting"));
        let (node, percent) = waits
            .filter_map(|line| {
                Some((line.subject.as_deref()?, (line.total() / seconds * 100.0).round()))
            })
            .filter(|(node, _)| {
                advice.code == "slow-network"
                    || advice.parameters.get("node").is_some_and(|named| named == node)
            })
            .find(|(_, percent)| *percent >= BUSY_PERCENT)?;
        Some(Advice {
            code: "busy-processor".to_owned(),
            parameters: parameters(&[("node", node.into()), ("percent", percent.into())]),
            message: format!(
                "Work on {node} waited for a processor during {percent} % of the last minute. Give it more cores."
            ),
        })
    }

    fn slow_disks(&self) -> Vec<Advice> {
        let mut found = BTreeMap::new();
        for (part, ms, least) in SLOW_SYNCS {
            let lines = self.minute.of(Metric::SlowSyncs);
            for line in
                lines.filter(|line| line.part.as_deref() == Some(part) && line.total() >= least)
            {
                found
                    .entry(line.subject.as_deref().unwrap_or_default())
                    .or_insert((line.total(), ms));
            }
        }
        let advice = found.into_iter().map(|(node, (syncs, ms))| Advice {
            code: "slow-disk".to_owned(),
            parameters: parameters(&[
                ("node", node.into()),
                ("syncs", syncs.into()),
                ("ms", ms.into()),
            ]),
            message: format!(
                "{node} had {syncs} syncs of over {ms} ms in the last minute. Check its disk with `doctor`."
            ),
        });
        advice.collect()
    }

    /// Each message that has passed `stage`, with its commands and their seconds there.
    fn in_stage(&self, stage: &'static str) -> impl Iterator<Item = (&str, f64, f64)> {
        let lines = self.minute.of(Metric::Stage);
        lines.filter(move |line| line.part.as_deref() == Some(stage)).filter_map(|line| {
            let commands = self
                .minute
                .of(Metric::Commands)
                .find(|commands| commands.subject == line.subject)?;
            Some((line.subject.as_deref()?, commands.total().round(), line.total()))
        })
    }

    fn slow_network(&self) -> Option<Advice> {
        let sum = |sum: (f64, f64), (_, commands, seconds)| (sum.0 + commands, sum.1 + seconds);
        let (commands, seconds) = self.in_stage("replicate").fold((0.0, 0.0), sum);
        let ms = mean_above(STAGE_MS_MAX, seconds * 1e3, commands)?;
        Some(Advice {
            code: "slow-network".to_owned(),
            parameters: parameters(&[("commands", commands.into()), ("ms", ms.into())]),
            message: format!(
                "{commands} commands waited {ms} ms on average to be replicated, and no disk is slow. Check the \
                 network between the voters, or to the server that has the log."
            ),
        })
    }

    fn slow_view(&self) -> Option<Advice> {
        let slow = self.in_stage("show").filter_map(|(message, commands, seconds)| {
            Some((message, commands, mean_above(STAGE_MS_MAX, seconds * 1e3, commands)?))
        });
        let (message, commands, ms) = slow.max_by(|one, other| one.2.total_cmp(&other.2))?;
        let lags = self.minute.of(Metric::Lag).filter(|line| line.total() > 0.0);
        let lags = lags.filter_map(|line| Some((line.subject.as_deref()?, line.total())));
        let lags = lags.filter(|(name, _)| self.views.contains(name));
        let view = match self.views[..] {
            [only] => Some(only),
            _ => lags.max_by(|one, other| one.1.total_cmp(&other.1)).map(|(name, _)| name),
        };
        let culprit = view.map_or("A projection or a table".to_owned(), |view| format!("`{view}`"));
        Some(Advice {
            code: "slow-view".to_owned(),
            parameters: parameters(&[
                ("message", message.into()),
                ("commands", commands.into()),
                ("ms", ms.into()),
                ("view", view.into()),
            ]),
            message: format!(
                "{commands} commands `{message}` waited {ms} ms on average for the views of their service. {culprit} \
                 folds too slowly."
            ),
        })
    }

    fn hot_stream(&self, is_for_viewer: bool) -> Option<Advice> {
        let HotStreams { items, totals } = &self.hot_streams;
        let hottest = items.iter().find(|stream| stream.heat.waited_ms > totals.waited_ms / 2.0)?;
        let commands = hottest.heat.commands;
        let category = hottest.heat.category.as_deref();
        let ms = mean_above(WAIT_MS_MAX, hottest.heat.waited_ms, commands as f64)?;
        let percent = (hottest.heat.waited_ms / totals.waited_ms * 100.0).round();
        let view = hottest.heat.view.as_deref();
        let name = if is_for_viewer { view } else { hottest.name.as_deref() };
        let (subject, remedy) = match (category, view) {
            (Some(_), _) => ("stream", "Split that aggregate, or use `append`."),
            (None, Some(_)) => ("read model", "Narrow the condition with `tx.require`."),
            (None, None) => ("tag", "Use a tag that fewer commands share."),
        };
        let named = name.map_or(format!("one {subject}"), |name| format!("the {subject} `{name}`"));
        Some(Advice {
            code: "hot-stream".to_owned(),
            parameters: parameters(&[
                ("name", name.into()),
                ("category", category.into()),
                ("view", view.into()),
                ("commands", commands.into()),
                ("ms", ms.into()),
                ("percent", percent.into()),
            ]),
            message: format!(
                "{commands} commands waited {ms} ms on average for {named}, which has {percent} % of all waiting. \
                 {remedy}"
            ),
        })
    }

    fn blocking_code(&self) -> Vec<Advice> {
        let profile =
            self.profile.profile.as_ref().filter(|profile| profile.age_ms < PROFILE_AGE_MS_MAX);
        let Some(profile) = profile else { return Vec::new() };
        let mut found = BTreeMap::<_, (u64, u64, f64)>::new();
        let mut calls = 0.0;
        // A table folds on a thread of its own.
        for frame in profile.frames.iter().filter(|frame| frame.kind != "table") {
            let (long, polls, longest) = found.entry((&*frame.kind, &*frame.name)).or_default();
            *long = long.saturating_add(frame.long_polls);
            *polls = polls.saturating_add(frame.polls);
            *longest = longest.max(frame.longest_ms.round());
            if matches!(&*frame.kind, "command" | "query") {
                calls += frame.calls as f64;
            }
        }
        // A blocked node completes few commands, so those of several minutes count.
        let has_enough = commands(&self.minutes).max(calls) >= COMMANDS_MIN;
        found.retain(|_, (long, ..)| has_enough && *long >= LONG_POLLS_MIN);
        let seconds = profile.seconds;
        let advice = found.into_iter().map(|((kind, name), (long, polls, ms))| Advice {
            code: "blocking-code".to_owned(),
            parameters: parameters(&[
                ("kind", kind.into()),
                ("name", name.into()),
                ("longPolls", long.into()),
                ("polls", polls.into()),
                ("ms", ms.into()),
                ("seconds", seconds.into()),
            ]),
            message: format!(
                "In a profile of {seconds} s, {long} of {polls} polls of the {kind} `{name}` took over 10 ms, and the \
                 longest {ms} ms. It blocks a thread, or the machine is overloaded."
            ),
        });
        advice.collect()
    }

    fn growing_lags(&self) -> impl Iterator<Item = Advice> {
        let has_enough = commands(&self.minutes) >= COMMANDS_MIN;
        self.minutes.of(Metric::Lag).filter_map(move |line| {
            let reader = line.subject.as_deref()?;
            let lags = line.values.iter().copied();
            let lags: Vec<f32> = lags.collect::<Option<_>>()?;
            let from = *lags.first()?;
            let to = *lags.get(LAG_MINUTES)?;
            let grows = lags.is_sorted_by(|one, next| one < next) && to - from >= LAG_GROWTH_MIN;
            (has_enough && grows).then(|| Advice {
                code: "growing-lag".to_owned(),
                parameters: parameters(&[
                    ("reader", reader.into()),
                    ("from", from.into()),
                    ("to", to.into()),
                    ("minutes", LAG_MINUTES.into()),
                ]),
                message: format!(
                    "The lag of `{reader}` has grown for {LAG_MINUTES} minutes, from {from} to {to} effects. It is too \
                     slow, or it has stopped."
                ),
            })
        })
    }
}

fn parameters(pairs: &[(&str, Value)]) -> BTreeMap<String, Value> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
}

/// Rounded, since a sample at the edge of the period counts in part.
fn commands(series: &ClusterSeries) -> f64 {
    series.of(Metric::Commands).fold(0.0_f64, |sum, line| sum + line.total()).round()
}

/// The rounded mean of `commands` that took `ms` in all; none if they are too few, or it is at most `most`.
fn mean_above(most: f64, ms: f64, commands: f64) -> Option<f64> {
    (commands >= COMMANDS_MIN && ms / commands > most).then(|| (ms / commands).round())
}
