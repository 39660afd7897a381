//! Shows, cancels and repairs sagas.

mod group_id;
mod selection;
pub(crate) mod tables;

use std::fmt;
use std::path::PathBuf;

use catga::Timestamp;
use catga::tools::Which;
use catga_operator_api::sagas::{SagaGroups, SagaSummary};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

use self::selection::Selection;
use self::tables::{groups, list, status};
use crate::client::Call;
use crate::data_dir::data_dir;
use crate::moment::moment;
use crate::operator::{Paging, Target, encoded};
use crate::{Done, Program, incident, rehearsal, search};

/// The commands for sagas.
#[derive(Debug, Subcommand)]
pub(crate) enum SagasCommand {
    /// List sagas, by default those that have not ended.
    ///
    /// With --text, --since or --until, the default state is `all`.
    List {
        /// Which sagas.
        #[command(flatten)]
        filter: SagaSearch,
        /// Only the sagas of this group, as `groups` shows it.
        #[arg(long, value_name = "ID")]
        cause: Option<String>,
        /// Only the sagas with this key, caller or value, such as `1014`.
        #[arg(long, allow_hyphen_values = true)]
        text: Option<String>,
        /// Only the sagas that have ended with a `reply`, a `rejection` or a `fault`.
        #[arg(long)]
        outcome: Option<String>,
        /// Only the sagas that began at this time or later, such as '2h ago'.
        #[arg(long, value_name = "TIME", value_parser = moment)]
        since: Option<Timestamp>,
        /// Only the sagas that began before this time.
        #[arg(long, value_name = "TIME", value_parser = moment)]
        until: Option<Timestamp>,
        /// The page.
        #[command(flatten)]
        paging: Paging,
    },
    /// Group the sagas that are blocked, or keep failing, by their cause.
    Groups(SagaSearch),
    /// Show the state, the steps and the answer of a saga, even after it has ended.
    Show(SagaName),
    /// Stop a saga that has not answered, and compensate its steps.
    Cancel {
        /// The sagas.
        #[command(flatten)]
        sagas: Selection,
        /// The reason, which `sagas show` prints and the saga's caller does not see.
        #[arg(long, allow_hyphen_values = true)]
        reason: String,
    },
    /// Let a paused or stuck saga try again.
    Retry(Selection),
    /// Skip the step or the compensation that blocks a saga.
    ///
    /// A stuck compensation never runs. A failing step ends with the fault `step-timed-out`. A command whose input
    /// has changed runs in addition to the recorded one.
    Skip(Selection),
    /// Accept a new release's changed input or name as a match for the recorded step.
    Accept(Selection),
    /// Run another command in place of the compensation at which a saga is stuck.
    Replace {
        /// The saga.
        #[command(flatten)]
        saga: SeenSaga,
        /// The name of that command.
        #[arg(long, value_name = "COMMAND")]
        with: String,
        /// Its fields, such as '{"payment": 7}'.
        #[arg(long)]
        json: String,
    },
    /// Say whether a step or its compensation has run in another application, which cannot say it any more.
    Settle {
        /// The saga.
        #[command(flatten)]
        saga: SeenSaga,
        /// The number of the step, as `show` prints it.
        #[arg(long, value_name = "NUMBER")]
        step: usize,
        /// It has not run. A step then times out, and a compensation is sent again.
        #[arg(long, required_unless_present = "reply")]
        not_run: bool,
        /// It has run, with this reply. Write `null` for a compensation, or a command without a reply.
        #[arg(long, value_name = "JSON", conflicts_with = "not_run", allow_hyphen_values = true)]
        reply: Option<String>,
    },
    /// Save the current run of a saga as an incident file, which a test can replay.
    Export {
        /// The saga.
        #[command(flatten)]
        saga: SagaName,
        /// The new file, such as `tests/incidents/o-17.json`.
        #[arg(long, value_name = "FILE")]
        into: PathBuf,
    },
    /// Replay all open sagas and decode all sends with this program, without running a step. The exit code is 1 if
    /// it cannot continue some.
    ///
    /// It works on a copy in the directory for temporary files (TMPDIR) or else in the data directory, and asks no node.
    Check {
        /// A directory of backups, or the data directory of a stopped node [default: DATA_DIR].
        #[arg(value_name = "DIR|BACKUP_DIR")]
        dir: Option<PathBuf>,
        /// Which backup: `latest`, the default, or a number that `backups` shows.
        #[arg(long)]
        which: Option<Which>,
    },
}

/// One saga.
#[derive(Debug, Args)]
pub(crate) struct SagaName {
    /// The name of its command, such as `order.place`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    command: String,
    /// Its key, as `list` shows it. Write `--` before a key that begins with `-`.
    key: String,
    /// The caller to whom the key belongs, if `list` shows one.
    #[arg(long)]
    principal: Option<String>,
}

/// One saga that is to be changed.
#[derive(Debug, Args)]
pub(crate) struct SeenSaga {
    #[command(flatten)]
    name: SagaName,
    /// Do nothing unless the saga still has this version, which `show` prints.
    #[arg(long = "version", value_name = "NUMBER")]
    seen: Option<u64>,
}

/// Which sagas are listed or grouped.
#[derive(Debug, Args)]
pub(crate) struct SagaSearch {
    /// Only the sagas in this state: `running`, `waiting`, `failing`, `paused`, `compensating`, `stuck`, `ended` or `all`.
    #[arg(long)]
    state: Option<String>,
    /// Only the sagas of this command.
    #[arg(long)]
    command: Option<String>,
    /// Only the sagas whose keys begin with this text.
    #[arg(long, value_name = "PREFIX", allow_hyphen_values = true)]
    key: Option<String>,
}

pub(crate) async fn run(program: &Program, command: SagasCommand, target: &Target) -> Done {
    match command {
        SagasCommand::List { mut filter, cause, text, outcome, since, until, paging } => {
            let (cause, prefix) = cause.as_deref().map(group_id::split).unzip();
            filter.key = filter.key.or(prefix.flatten());
            let are_ended = outcome.is_some()
                || filter.state.as_deref().unwrap_or_default().trim().eq_ignore_ascii_case("ended");
            let is_search = (text.is_some() || since.or(until).is_some()) && cause.is_none();
            filter.state = filter.state.or(is_search.then(|| "all".into()));
            let since = since.map(|time| time.to_string());
            let until = until.map(|time| time.to_string());
            let others = [("text", text), ("outcome", outcome), ("since", since), ("until", until)];
            let others = others.map(|(name, value)| parameter(name, value.as_deref())).concat();
            let group = parameter("cause", cause);
            let path =
                format!("/cluster/sagas?limit={}{}{group}{others}", paging.limit, filter.query());
            let state = filter.state.as_deref().unwrap_or("open");
            let state = if state == "all" || !others.is_empty() { "such" } else { state };
            let page = search::first_sagas(target, &path, paging.from.as_deref()).await?;
            // A mistyped id would look like good news.
            let within = if cause.is_some() { " in this group (see `sagas groups`)" } else { "" };
            target
                .output
                .write(&page.json, || list(&page, &format!("{state} sagas{within}"), are_ended))
        }
        SagasCommand::Groups(filter) => {
            let path = format!("/cluster/sagas?group=cause{}", filter.query());
            let mut found = target.connect().await?.get::<SagaGroups>(&path).await?;
            if let Some(prefix) = &filter.key {
                group_id::narrow(&mut found, prefix)?;
            }
            target.output.write(&found.json, || groups(&found))
        }
        SagasCommand::Show(saga) => target.show(&saga.path(""), status).await,
        SagasCommand::Cancel { sagas, reason } => {
            sagas.repair("cancel", Some(&reason), target).await
        }
        SagasCommand::Retry(sagas) => sagas.repair("retry", None, target).await,
        SagasCommand::Skip(sagas) => sagas.repair("skip", None, target).await,
        SagasCommand::Accept(sagas) => sagas.repair("accept", None, target).await,
        SagasCommand::Replace { saga, with, json } => {
            let path = format!("{}&with={}", saga.path("/replace"), encoded(&with));
            target
                .change(Call::post_encoded(path, json), &format!("recorded `replace` for {saga}"))
                .await
        }
        SagasCommand::Settle { saga, step, not_run, reply } => {
            let path = format!("{}&step={step}&notRun={not_run}", saga.path("/settle"));
            let call = Call::post_encoded(path, reply.unwrap_or_default());
            target.change(call, &format!("recorded `settle` for step {step} of {saga}")).await
        }
        SagasCommand::Export { saga: SagaName { command, key, principal }, into } => {
            incident::export_saga((&command, &key, principal.as_deref()), &into, target).await
        }
        SagasCommand::Check { dir, which } => {
            rehearsal::check(program, data_dir(dir)?, which, target.output).await
        }
    }
}

/// A further parameter of a query; empty if there is no `value`.
fn parameter(name: &str, value: Option<&str>) -> String {
    value.map(|value| format!("&{name}={}", encoded(value))).unwrap_or_default()
}

impl SagaSearch {
    fn query(&self) -> String {
        [("state", &self.state), ("command", &self.command), ("key", &self.key)]
            .map(|(name, value)| parameter(name, value.as_deref()))
            .concat()
    }
}

impl SagaName {
    fn path(&self, end: &str) -> String {
        let command = encoded(&self.command);
        let principal = encoded(self.principal.as_deref().unwrap_or_default());
        match &*self.key {
            // A proxy would rewrite these in a path, and no route has an empty segment.
            key @ ("" | "." | "..") => {
                format!("/cluster/sagas/{command}/-{end}?principal={principal}&key={key}")
            }
            key => format!("/cluster/sagas/{command}/{}{end}?principal={principal}", encoded(key)),
        }
    }
}

impl SeenSaga {
    fn listed(saga: SagaSummary) -> Self {
        let SagaSummary { command, key, principal, version, .. } = saga;
        Self { name: SagaName { command, key, principal }, seen: Some(version) }
    }

    fn path(&self, end: &str) -> String {
        let version = self.seen.map(|version| version.to_string());
        self.name.path(end) + &parameter("version", version.as_deref())
    }

    fn call(&self, request: &str, reason: Option<&str>) -> Call {
        Call::post(self.path(&format!("/{request}")) + &parameter("reason", reason), &())
    }
}

impl fmt::Display for SeenSaga {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "saga {} {}", self.name.command, self.name.key)
    }
}
