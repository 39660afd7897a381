//! Lists subscribers, gets paused ones going, and removes or hands over those of former releases.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde_json::Value;

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded};
use crate::output::{items, table_of};
use crate::pauses::{self, NewPause, Work};

/// The commands for subscribers, outboxes and inboxes.
#[derive(Debug, Subcommand)]
pub(crate) enum SubscribersCommand {
    /// List the subscribers of the node, and those that no node runs.
    List,
    /// Pause a subscriber, an outbox or an inbox on all nodes.
    Pause(NewPause),
    /// Resume a subscriber that is paused by an operator, or on the node.
    Resume(Paused),
    /// Retry its failed events now, except dead letters.
    Run(Work),
    /// Resume a subscriber that is paused on the node, after its event. With `each = "cluster"` the event becomes a dead letter.
    Skip(Paused),
    /// Give the cursor and the dead letters of a subscriber that the program no longer has to its successor.
    HandOver {
        /// The former subscriber.
        #[command(flatten)]
        former: Named,
        /// The name of the subscriber that takes over.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        successor: String,
    },
    /// Delete the cursor and the dead letters of a subscriber that the program no longer has.
    Remove(Named),
}

/// The subscriber of a command.
#[derive(Debug, Args)]
pub(crate) struct Named {
    /// The name of the subscriber, as `list` shows it.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
}

/// The pause that a command ends.
#[derive(Debug, Args)]
pub(crate) struct Paused {
    #[command(flatten)]
    subscriber: Named,
    /// Only if it is paused at this event, as `list` shows it.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    event: Option<String>,
    /// Only if the node that answers has this name.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    node: Option<String>,
}

impl Paused {
    fn call(&self, verb: &str) -> Call {
        let mut path = format!("{}/{verb}", path(&self.subscriber.name));
        let given = [("event", &self.event), ("node", &self.node)].into_iter();
        let given = given.filter_map(|(name, value)| Some((name, value.as_ref()?)));
        for (separator, (name, value)) in ['?', '&'].into_iter().zip(given) {
            path = format!("{path}{separator}{name}={}", encoded(value));
        }
        Call::post(path, &())
    }
}

fn path(name: &str) -> String {
    format!("/cluster/subscribers/{}", encoded(name))
}

/// Completes the subscribers that the node does not run with the findings of the other `nodes`.
fn table(list: &Value, nodes: &Value) -> String {
    let mut rows = items(&list["items"]).to_vec();
    for row in rows.iter_mut().filter(|it| it["state"] == "idle") {
        let finding = items(&nodes["findings"]).iter().find(|it| {
            let of = &it["parameters"];
            let is_reader = matches!(of["kind"].as_str(), Some("subscriber" | "inbox" | "outbox"));
            of["subscriber"] == row["name"] || (is_reader && of["name"] == row["name"])
        });
        row["state"] = finding.map_or("not-on-this-node".into(), |it| it["code"].clone());
        row["error"] = finding.map(|it| it["message"].clone()).into();
    }
    let columns = "name each state behind deadLetters waiting deferred pausedAt error backlogAgeS";
    let columns = Vec::from_iter(columns.split(' '));
    if rows.is_empty() { "no subscribers".to_owned() } else { table_of(&rows, &columns) }
}

pub(crate) async fn run(command: SubscribersCommand, target: &Target) -> Done {
    let (call, done) = match command {
        SubscribersCommand::List => {
            let nodes = Call::get("/cluster/nodes");
            let nodes = target.connect().await?.send_as_operator(nodes).await?.value();
            return target.show("/cluster/subscribers", &|list| table(list, &nodes)).await;
        }
        SubscribersCommand::Pause(it) => return pauses::pause("subscriber", it, target).await,
        SubscribersCommand::Run(it) => return pauses::run_now("subscriber", it, target).await,
        SubscribersCommand::Resume(paused) => {
            (paused.call("resume"), format!("subscriber {} is resumed", paused.subscriber.name))
        }
        SubscribersCommand::Skip(paused) => {
            (paused.call("skip"), format!("subscriber {} skips its event", paused.subscriber.name))
        }
        SubscribersCommand::HandOver { former: Named { name }, successor } => (
            Call::post(format!("{}/hand-over/{}", path(&name), encoded(&successor)), &()),
            format!("subscriber {name} is handed over to {successor}"),
        ),
        SubscribersCommand::Remove(Named { name }) => {
            (Call::delete(path(&name)), format!("subscriber {name} is removed"))
        }
    };
    target.change(call, &done).await
}
