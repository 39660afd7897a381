//! Shows advice, slow commands and hot streams, and records a profile.

use std::time::Duration;

use catga_operator_api::monitoring::MissingNode;
use catga_operator_api::performance::{
    AdviceList, Frame, HotStream, HotStreams, LastProfile, SlowCommand, SlowCommands,
};
use clap::Subcommand;
use hyper::StatusCode;

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded};
use crate::output::{Row, printable, row, table_of};

/// The pause between two questions whether a profile has ended.
const PROFILE_PAUSE: Duration = Duration::from_millis(500);

/// The subcommands of `performance`.
#[derive(Debug, Subcommand)]
pub(crate) enum PerformanceCommand {
    /// Say what slows the cluster down, and what to do about it.
    Advice,
    /// List the last slow and the last failed commands of each node.
    Slow {
        /// Only the commands of this name.
        #[arg(long)]
        message: Option<String>,
        /// The maximum number of commands of each node in each list.
        #[arg(long, default_value = "20", value_parser = clap::value_parser!(u16).range(1..=256))]
        limit: u16,
    },
    /// List the streams and tags with the most conflicts and waiting in the last minute.
    HotStreams,
    /// Time each poll of the handlers, subscribers and sagas of all nodes, and each fold.
    Profile {
        /// How long the nodes record.
        #[arg(long, default_value = "10", value_parser = clap::value_parser!(u64).range(1..=30))]
        seconds: u64,
    },
}

pub(crate) async fn run(command: PerformanceCommand, target: &Target) -> Done {
    match command {
        PerformanceCommand::Advice => target.show("/cluster/advice", advice).await,
        PerformanceCommand::Slow { message, limit } => {
            let message = encoded(message.as_deref().unwrap_or_default()).to_string();
            target.show(&format!("/cluster/slow?limit={limit}&message={message}"), slow).await
        }
        PerformanceCommand::HotStreams => target.show("/cluster/hot-streams", hot_streams).await,
        PerformanceCommand::Profile { seconds } => profile(seconds, target).await,
    }
}

fn advice(list: &AdviceList) -> String {
    let lines: Vec<_> = list.advice.iter().map(|advice| printable(&advice.message)).collect();
    let commands = list.commands;
    let none = format!("no advice for the {commands} commands of the last minute; it needs 100");
    with_missing(&list.missing, if lines.is_empty() { none } else { lines.join("\n") })
}

fn slow(lists: &SlowCommands) -> String {
    let slow = table(&lists.slow, "slow commands", |command| {
        let SlowCommand { summary, position, trace_id, .. } = command;
        row!(summary; node, message, duration_ms, position: position, trace_id: trace_id)
    });
    let failed = table(&lists.failed, "failed commands", |command| {
        let SlowCommand { summary, error, .. } = command;
        row!(summary; node, message, duration_ms, fault, error: error)
    });
    with_missing(&lists.totals.missing, format!("{slow}\n\n{failed}"))
}

fn hot_streams(hot: &HotStreams) -> String {
    let row =
        |stream: &HotStream| row!(stream.heat; name: stream.name, commands, waited_ms, conflicts);
    with_missing(&hot.totals.missing, table(&hot.items, "hot streams", row))
}

async fn profile(seconds: u64, target: &Target) -> Done {
    let mut operator = target.connect().await?;
    let start = Call::post_encoded(format!("/cluster/profile?seconds={seconds}"), "{}");
    operator.request(start, StatusCode::ACCEPTED).await?;
    // Asking keeps the connection open.
    let last = loop {
        tokio::time::sleep(PROFILE_PAUSE).await;
        let last = operator.get::<LastProfile>("/cluster/profile").await?;
        if last.profile.as_ref().is_none_or(|profile| !profile.is_running) {
            break last;
        }
    };
    let frames = last.profile.as_ref().map_or(&[][..], |profile| &profile.frames);
    let row = |frame: &Frame| row!(frame; node, kind, name, calls, busy_ms, waiting_ms, long_polls, longest_ms);
    target.output.write(&last.json, || with_missing(&last.missing, table(frames, "calls", row)))
}

fn table<T>(items: &[T], what: &str, row: fn(&T) -> Row) -> String {
    if items.is_empty() {
        return format!("no {what}");
    }
    format!("{what}:\n{}", table_of(&Vec::from_iter(items.iter().map(row))))
}

fn with_missing(missing: &[MissingNode], text: String) -> String {
    if missing.is_empty() {
        return text;
    }
    let nodes = table(missing, "missing nodes", |missing| row!(missing; node, reason));
    format!("{text}\n\n{nodes}")
}
