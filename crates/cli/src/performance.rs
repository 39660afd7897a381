//! Shows advice, slow commands and hot streams, and records a profile.

use std::time::Duration;

use clap::Subcommand;
use hyper::StatusCode;
use serde_json::Value;

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded};
use crate::output::{items, printable, table_of};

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
        PerformanceCommand::Advice => target.show("/cluster/advice", &advice).await,
        PerformanceCommand::Slow { message, limit } => {
            let message = encoded(message.as_deref().unwrap_or_default()).to_string();
            target.show(&format!("/cluster/slow?limit={limit}&message={message}"), &slow).await
        }
        PerformanceCommand::HotStreams => target.show("/cluster/hot-streams", &hot_streams).await,
        PerformanceCommand::Profile { seconds } => profile(seconds, target).await,
    }
}

fn advice(json: &Value) -> String {
    let messages = items(&json["advice"]).iter().filter_map(|it| it["message"].as_str());
    let lines: Vec<_> = messages.map(printable).collect();
    let commands = json["commands"].as_f64().unwrap_or_default();
    let none = format!("no advice for the {commands} commands of the last minute; it needs 100");
    with_missing(json, if lines.is_empty() { none } else { lines.join("\n") })
}

fn slow(json: &Value) -> String {
    let slow = ["node", "message", "durationMs", "position", "traceId"];
    let failed = ["node", "message", "durationMs", "fault", "error"];
    let slow = table(&json["slow"], "slow commands", &slow);
    with_missing(json, format!("{slow}\n\n{}", table(&json["failed"], "failed commands", &failed)))
}

fn hot_streams(json: &Value) -> String {
    let columns = ["name", "commands", "waitedMs", "conflicts"];
    with_missing(json, table(&json["items"], "hot streams", &columns))
}

async fn profile(seconds: u64, target: &Target) -> Done {
    let mut operator = target.connect().await?;
    let start = Call::post_encoded(format!("/cluster/profile?seconds={seconds}"), "{}");
    operator.request(start, StatusCode::ACCEPTED).await?;
    // Asking keeps the connection open.
    let json = loop {
        tokio::time::sleep(PROFILE_PAUSE).await;
        let json = operator.get("/cluster/profile").await?;
        if json["profile"]["isRunning"] != true {
            break json;
        }
    };
    let columns =
        ["node", "kind", "name", "calls", "busyMs", "waitingMs", "longPolls", "longestMs"];
    let text = || with_missing(&json, table(&json["profile"]["frames"], "calls", &columns));
    target.output.write(&json, text)
}

fn table(list: &Value, what: &str, columns: &[&str]) -> String {
    match items(list) {
        [] => format!("no {what}"),
        items => format!("{what}:\n{}", table_of(items, columns)),
    }
}

fn with_missing(json: &Value, text: String) -> String {
    match items(&json["missing"]) {
        [] => text,
        _ => format!("{text}\n\n{}", table(&json["missing"], "missing nodes", &["node", "reason"])),
    }
}
