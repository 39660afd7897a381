//! Shows, retries and discards the jobs that have not run. The commands call them `sends`.

mod listing;

use std::error::Error;

use catga_operator_api::jobs::Job;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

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
        /// Which sends.
        #[command(flatten)]
        filter: listing::JobSearch,
        /// The page.
        #[command(flatten)]
        paging: Paging,
    },
    /// Count the sends that are due and have not ended, by command, with the wait of the oldest.
    Backlog,
    /// Show a send with its payload.
    Show(NamedJob),
    /// Pause all sends of a command, also future ones.
    #[command(mut_arg("name", |name| name.value_name("COMMAND").help("The name of the command")))]
    Pause(NewPause),
    /// Resume the sends of a command.
    #[command(mut_arg("name", |name| name.value_name("COMMAND").help("The name of the command")))]
    Resume(Work),
    /// Run one waiting send now instead of later.
    Run(NamedJob),
    /// Retry a failed send immediately.
    Retry {
        /// The send.
        #[command(flatten)]
        send: NamedJob,
        /// Only if it still has this version, as `show` prints it.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
    },
    /// Remove a send, unless an attempt may be running. That ends its schedule, if it has one.
    Discard {
        /// The send.
        #[command(flatten)]
        send: NamedJob,
        /// Only if it still has this version, as `show` prints it.
        #[arg(long, value_name = "VERSION")]
        if_version: Option<u64>,
        /// Also if an attempt may be running. That attempt may still complete.
        #[arg(long)]
        force: bool,
    },
}

/// The job that a command names.
#[derive(Debug, Args)]
pub(crate) struct NamedJob {
    /// Its name, as `list` shows it.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Its tenant. The name is then the one that the program has written.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    tenant: Option<String>,
}

impl NamedJob {
    /// Fills the `{name}` of `route`, and adds the tenant to the `parameters` of its query.
    fn path(&self, route: &str, mut parameters: Vec<String>) -> String {
        parameters.extend(self.tenant.as_ref().map(|tenant| format!("tenant={}", encoded(tenant))));
        let path = route.replace("{name}", &encoded(&self.name).to_string());
        if parameters.is_empty() { path } else { format!("{path}?{}", parameters.join("&")) }
    }

    /// The job, if the node shows it. The request that follows reports why it is not shown.
    async fn find(&self, target: &Target) -> Result<Option<Job>, Box<dyn Error>> {
        let mut api = target.connect().await?;
        let path = self.path("/cluster/sends/{name}", Vec::new());
        Ok(api.get(&path).await.ok().map(|reply| reply.body))
    }
}

pub(crate) async fn run(command: SendsCommand, target: &Target) -> Done {
    let query =
        |version: Option<u64>| Vec::from_iter(version.map(|version| format!("version={version}")));
    match command {
        SendsCommand::List { filter, paging } => {
            listing::list(&filter, &paging, target).await?;
            pauses::list(&["send", "schedule"], target).await
        }
        SendsCommand::Backlog => listing::backlog(target).await,
        SendsCommand::Show(mut send) => {
            // The id of a dead letter, unless a job has that very name.
            if let Some(name) = send.name.strip_prefix("send:").map(str::to_owned)
                && !name.is_empty()
                && send.find(target).await?.is_none()
            {
                send.name = name;
            }
            let path = send.path("/cluster/sends/{name}", Vec::new());
            target.show(&path, |job: &Job| lines_of(&listing::fields(job))).await
        }
        SendsCommand::Pause(pause) => pauses::pause("send", pause, target).await,
        SendsCommand::Resume(work) => pauses::resume("send", work, target).await,
        SendsCommand::Run(send) => {
            let call = Call::post(send.path("/cluster/run/send/{name}", Vec::new()), &());
            let found = send.find(target).await?;
            let mut done = format!("send {} is due now", send.name);
            if let Some(schedule) = found.and_then(|job| job.schedule) {
                done += &format!(", for its occurrence of {}", schedule.occurrence);
            }
            target.change(call, &done).await
        }
        SendsCommand::Retry { send, if_version } => {
            let call = Call::post(send.path("/cluster/sends/{name}/retry", query(if_version)), &());
            let name = send.name;
            target.change(call, &format!("send {name} is due now, unless it is paused")).await?;
            pauses::list(&["send", "schedule"], target).await
        }
        SendsCommand::Discard { send, if_version, force } => {
            let mut parameters = query(if_version);
            let mut done = format!("send {} is discarded", send.name);
            let found = send.find(target).await?;
            if found.is_some_and(|job| job.schedule.is_some()) {
                done += ", and its schedule has ended";
            }
            if force {
                parameters.push("force=true".to_owned());
                done += "; an attempt that was running may still complete";
            }
            let path = send.path("/cluster/sends/{name}", parameters);
            target.change(Call::delete(path), &done).await
        }
    }
}
