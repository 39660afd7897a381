//! Shows, cancels and repairs sagas.

use std::fmt;
use std::path::PathBuf;

use catga::tools::Which;
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use hyper::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::client::Call;
use crate::data_dir::data_dir;
use crate::failure::CommandError;
use crate::node::{expect, rejection};
use crate::operator::{Operator, Page, Paging, Target, encoded};
use crate::output::{lines_of, table_of};
use crate::{Done, Program, rehearsal};

/// The commands for sagas.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum SagasCommand {
    /// List the sagas that have not ended.
    List {
        /// Only the sagas in this state: `running`, `waiting`, `paused`, `compensating` or `stuck`.
        #[arg(long)]
        state: Option<String>,
        /// The page.
        #[command(flatten)]
        paging: Paging,
    },
    /// Show the state, the steps and the answer of a saga, even after it has ended.
    Status(SagaName),
    /// Stop a saga that has not answered, and compensate its steps.
    Cancel {
        /// The saga.
        #[command(flatten)]
        saga: SagaName,
        /// The reason, which `sagas status` shows and the saga's caller does not see.
        #[arg(long)]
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
        saga: SagaName,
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
        saga: SagaName,
        /// The number of the step, as `status` shows it.
        #[arg(long, value_name = "NUMBER")]
        step: usize,
        /// It has not run. A step then times out, and a compensation is sent again.
        #[arg(long, required_unless_present = "reply")]
        not_run: bool,
        /// It has run, with this reply. Write `null` for a compensation, or a command without a reply.
        #[arg(long, value_name = "JSON", conflicts_with = "not_run", allow_hyphen_values = true)]
        reply: Option<String>,
    },
    /// Replay all open sagas and decode all sends with this program, without running a step. The exit code is 1 if
    /// it cannot continue some.
    ///
    /// It works on a copy in the directory for temporary files (TMPDIR), and asks no node.
    Check {
        /// A directory of backups, or the data directory of a stopped node without peers [default: DATA_DIR].
        #[arg(value_name = "DIR|BACKUP_DIR")]
        dir: Option<PathBuf>,
        /// Which backup: `latest`, the default, or a number that `backups` shows.
        #[arg(long)]
        which: Option<Which>,
    },
}

/// One saga.
#[derive(Debug, Args, Deserialize)]
pub struct SagaName {
    /// The name of its command, such as `order.place`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    command: String,
    /// Its key, as `list` shows it.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    key: String,
    /// The caller to whom the key belongs, if `list` shows one.
    #[arg(long)]
    principal: Option<String>,
}

/// One saga, or all paused sagas of a command.
#[derive(Debug, Args)]
pub struct Selection {
    /// The name of its command, such as `order.place`.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    command: String,
    /// Its key, as `list` shows it.
    #[arg(required_unless_present = "all_paused", value_parser = NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// All paused sagas of the command; with --principal, only that caller's sagas.
    #[arg(long, conflicts_with = "key")]
    all_paused: bool,
    /// The caller to whom the key belongs, if `list` shows one.
    #[arg(long)]
    principal: Option<String>,
}

pub(crate) async fn run(program: &Program, command: SagasCommand, target: &Target) -> Done {
    match command {
        SagasCommand::List { state, paging } => {
            let what = format!("{} sagas", state.as_deref().unwrap_or("open"));
            let state = state.unwrap_or_default();
            let path = format!("/cluster/sagas?state={}&{}", encoded(&state), paging.query());
            target
                .list(&path, &what, ["command", "key", "principal", "state", "began", "reason"])
                .await
        }
        SagasCommand::Status(saga) => target.show(&saga.path(""), status).await,
        SagasCommand::Cancel { saga, reason } => {
            let path = format!("{}&reason={}", saga.path("/cancel"), encoded(&reason));
            target.change(Call::post(path, &()), &format!("recorded `cancel` for {saga}")).await
        }
        SagasCommand::Retry(sagas) => sagas.repair("retry", target).await,
        SagasCommand::Skip(sagas) => sagas.repair("skip", target).await,
        SagasCommand::Accept(sagas) => sagas.repair("accept", target).await,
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
        SagasCommand::Check { dir, which } => {
            rehearsal::check(program, data_dir(dir)?, which, target.output).await
        }
    }
}

fn status(saga: &Value) -> String {
    let fields = [
        "command",
        "key",
        "principal",
        "state",
        "reason",
        "run",
        "began",
        "ended",
        "input",
        "answer",
    ];
    let columns = [
        "step",
        "name",
        "kind",
        "state",
        "target",
        "unsettled",
        "due",
        "compensation",
        "compensationState",
        "compensationInput",
        "attempts",
        "lastError",
    ];
    let mut steps = saga["steps"].as_array().cloned().unwrap_or_default();
    for (index, step) in steps.iter_mut().filter_map(Value::as_object_mut).enumerate() {
        step.insert("step".to_owned(), index.into());
    }
    let steps = if steps.is_empty() { "no steps".to_owned() } else { table_of(&steps, columns) };
    format!("{}\n{steps}", lines_of(saga, &fields))
}

impl SagaName {
    fn path(&self, end: &str) -> String {
        let (command, key) = (encoded(&self.command), encoded(&self.key));
        let principal = encoded(self.principal.as_deref().unwrap_or_default());
        format!("/cluster/sagas/{command}/{key}{end}?principal={principal}")
    }

    fn call(&self, request: &str) -> Call {
        Call::post(self.path(&format!("/{request}")), &())
    }
}

impl fmt::Display for SagaName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "saga {} {}", self.command, self.key)
    }
}

impl Selection {
    async fn repair(self, request: &str, target: &Target) -> Done {
        if self.all_paused {
            return self.repair_all(request, target).await;
        }
        let Self { command, key, principal, .. } = self;
        let saga = SagaName { command, key: key.unwrap_or_default(), principal };
        target.change(saga.call(request), &format!("recorded `{request}` for {saga}")).await
    }

    /// Repairs all paused sagas. Skips a saga to which the request does not apply, and stops at other errors.
    async fn repair_all(&self, request: &str, target: &Target) -> Done {
        let mut node = target.connect().await?;
        let sagas = self.paused(&mut node).await?;
        if sagas.is_empty() {
            let command = &self.command;
            return Err(format!("found no paused saga of `{command}`; see `sagas list`").into());
        }
        let (mut recorded, mut rejected, count) = (0, Vec::new(), sagas.len());
        for saga in sagas {
            let stopped = |why: CommandError| {
                why.within(&format!("stopped at {saga}, after {recorded} of {count}"))
            };
            let answer = node.send(saga.call(request)).await.map_err(stopped)?;
            if answer.status == StatusCode::CONFLICT {
                rejected.push(rejection(&answer).detail);
            } else {
                expect(answer, StatusCode::NO_CONTENT).map_err(stopped)?;
                recorded += 1;
            }
        }
        target.output.write(&json!({ "recorded": recorded, "rejected": rejected }), || {
            format!("recorded `{request}` for {recorded} of {count} sagas\n{}", rejected.join("\n"))
        })?;
        Ok(rejected.is_empty())
    }

    async fn paused(&self, node: &mut Operator) -> Result<Vec<SagaName>, CommandError> {
        let (mut sagas, mut next) = (Vec::new(), Some(String::new()));
        while let Some(from) = next {
            let path = format!("/cluster/sagas?state=paused&from={}", encoded(&from));
            let page: Page<SagaName> = node.get(&path).await?;
            sagas.extend(page.items.into_iter().filter(|saga| {
                saga.command == self.command.trim()
                    && (self.principal.is_none() || saga.principal == self.principal)
            }));
            next = page.next;
        }
        Ok(sagas)
    }
}
