//! Lists subscribers, gets paused ones going, and removes or hands over those of former releases.

use catga_operator_api::monitoring::{ClusterNodes, NodeFinding};
use catga_operator_api::subscribers::{Subscriber, Subscribers};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded, page_text};
use crate::output::{Row, row};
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

/// The fields that `list` prints. If the node does not run the subscriber, the `findings` of the other nodes say how
/// it is.
fn fields(subscriber: &Subscriber, findings: &[NodeFinding]) -> Row {
    let finding = findings.iter().find(|finding| {
        let parameter = |name: &str| finding.parameters.get(name).map(String::as_str);
        let is_reader = matches!(parameter("kind"), Some("subscriber" | "inbox" | "outbox"));
        let name = Some(subscriber.name.as_str());
        parameter("subscriber") == name || (is_reader && parameter("name") == name)
    });
    let (state, error) = match (subscriber.state.as_str(), finding) {
        ("idle", Some(finding)) => (finding.code.as_str(), Some(&finding.message)),
        ("idle", None) => ("not-on-this-node", None),
        (state, _) => (state, subscriber.error.as_ref()),
    };
    row!(subscriber;
        name, each, state: state, behind, dead_letters, waiting, deferred, paused_at, error: error, backlog_age_s,
    )
}

pub(crate) async fn run(command: SubscribersCommand, target: &Target) -> Done {
    let (call, done) = match command {
        SubscribersCommand::List => {
            let nodes = Call::get("/cluster/nodes");
            let nodes = target.connect().await?.send_as_operator(nodes).await?;
            let findings =
                nodes.json::<ClusterNodes>().map(|nodes| nodes.findings).unwrap_or_default();
            let text = |all: &Subscribers| {
                let rows = all.items.iter().map(|subscriber| fields(subscriber, &findings));
                page_text(&Vec::from_iter(rows), None, "subscribers")
            };
            return target.show("/cluster/subscribers", text).await;
        }
        SubscribersCommand::Pause(pause) => {
            return pauses::pause("subscriber", pause, target).await;
        }
        SubscribersCommand::Run(work) => return pauses::run_now("subscriber", work, target).await,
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
