//! Shows, retries and discards the sends that have not run.

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use crate::Done;
use crate::client::Call;
use crate::operator::{Paging, Target, encoded};
use crate::output::lines_of;
use crate::pauses::{self, NewPause, Work};

/// The commands for sends.
#[derive(Debug, Subcommand)]
pub(crate) enum SendsCommand {
    /// List the sends that wait, and the dead letters, which are never due.
    List {
        /// The page.
        #[command(flatten)]
        paging: Paging,
    },
    /// Show a send with its payload.
    Show {
        /// Its name, as `list` shows it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
    /// Pause all sends of a command, also future ones.
    #[command(mut_arg("name", |it| it.value_name("COMMAND").help("The name of the command")))]
    Pause(NewPause),
    /// Resume the sends of a command.
    #[command(mut_arg("name", |it| it.value_name("COMMAND").help("The name of the command")))]
    Resume(Work),
    /// Run one waiting send now instead of later.
    Run(Work),
    /// Retry a failed send immediately.
    Retry {
        /// Its name, as `list` shows it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Only if it still has this version, as `show` prints it.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
    },
    /// Remove a send, unless an attempt may be running.
    Discard {
        /// Its name, as `list` shows it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
        /// Only if it still has this version, as `show` prints it.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
        /// Also if an attempt may be running. That attempt may still complete.
        #[arg(long)]
        force: bool,
    },
}

pub(crate) async fn run(command: SendsCommand, target: &Target) -> Done {
    let path = |name: &str| format!("/cluster/sends/{}", encoded(name));
    let query =
        |version: Option<u64>| version.map_or_else(String::new, |it| format!("?version={it}"));
    match command {
        SendsCommand::List { paging } => {
            let path = format!("/cluster/sends?{}", paging.query());
            let columns = ["name", "command", "due", "attempts", "lastError"];
            target.list(&path, "sends", &columns).await?;
            pauses::list(&["send", "schedule"], target).await
        }
        SendsCommand::Show { name } => {
            let fields = ["name", "command", "payload", "due", "attempts", "lastError", "version"];
            target.show(&path(&name), &|send| lines_of(send, &fields)).await
        }
        SendsCommand::Pause(it) => pauses::pause("send", it, target).await,
        SendsCommand::Resume(it) => pauses::resume("send", it, target).await,
        SendsCommand::Run(it) => pauses::run_now("send", it, target).await,
        SendsCommand::Retry { name, if_version } => {
            let call = Call::post(path(&name) + "/retry" + &query(if_version), &());
            target.change(call, &format!("send {name} is due now, unless it is paused")).await?;
            pauses::list(&["send", "schedule"], target).await
        }
        SendsCommand::Discard { name, if_version, force } => {
            let mut path = path(&name) + &query(if_version);
            let mut done = format!("send {name} is discarded");
            if force {
                path += if if_version.is_some() { "&force=true" } else { "?force=true" };
                done += "; an attempt that was running may still complete";
            }
            target.change(Call::delete(path), &done).await
        }
    }
}
