//! Lists subscribers, gets paused ones going, and removes or hands over those of former releases.

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded};

/// The commands for subscribers and bridges.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum SubscribersCommand {
    /// List the subscribers of the node, and those that no node runs.
    List,
    /// Resume a subscriber that is paused on the node.
    Resume(Named),
    /// Resume a subscriber that is paused on the node, after its event. With `each = "cluster"` the event becomes a dead letter.
    Skip(Named),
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
pub struct Named {
    /// The name of the subscriber, as `list` shows it.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
}

pub(crate) async fn run(command: SubscribersCommand, target: &Target) -> Done {
    let path = |name: &str| format!("/cluster/subscribers/{}", encoded(name));
    let (call, done) = match command {
        SubscribersCommand::List => {
            let columns =
                ["name", "each", "state", "behind", "deadLetters", "waiting", "deferred", "error"];
            return target.list("/cluster/subscribers", "subscribers", columns).await;
        }
        SubscribersCommand::Resume(Named { name }) => {
            (Call::post(path(&name) + "/resume", &()), format!("subscriber {name} is resumed"))
        }
        SubscribersCommand::Skip(Named { name }) => {
            (Call::post(path(&name) + "/skip", &()), format!("subscriber {name} skips its event"))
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
