//! Passes each command to the module that runs it.

use std::pin::Pin;
use std::process::ExitCode;

use catga::tools::Which;
use catga_operator_api::leases::Lease;

use super::{Command, Operation};
use crate::config::{self, ConfigCommand};
use crate::data_dir::data_dir;
use crate::events::{self, EventsCommand};
use crate::members::{self, MembersCommand};
use crate::operator::Target;
use crate::output::{row, write_lines};
use crate::passes::{self, PassesCommand};
use crate::{
    Done, Output, Program, applications, backups, call, certificates, enroll, history, inspect,
    jobs, join_token, keys, letters, people, performance, sagas, schedules, status, subscribers,
};

impl Command {
    /// Runs the command for `program`. Errors are written to standard error.
    ///
    /// # Cancel safety
    /// After dropping the future, a node may or may not have executed the request.
    pub fn run(self, program: &Program) -> Pin<Box<dyn Future<Output = ExitCode> + '_>> {
        // Boxed, so that it is compiled once in this crate and not in each program.
        Box::pin(async move {
            let output = self.output();
            let done = self.perform(program).await;
            if program.report(done, output) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        })
    }

    /// True if the command needs the services that [`Program::rehearsing`] names.
    pub fn needs_services(&self) -> bool {
        match &self.0 {
            Operation::Check(check) => check.is_of_own_program(),
            Operation::Sagas { command: sagas::SagasCommand::Check { .. }, .. } => true,
            _ => false,
        }
    }

    /// True if the command needs the types that [`Program::reading`] names, or else the services.
    pub fn needs_event_types(&self) -> bool {
        use EventsCommand::Check;
        matches!(self.0, Operation::Events { command: Check { without_ended: false, .. } })
    }

    /// True if the command shows the settings, and so needs the program's own sections too.
    pub fn shows_settings(&self) -> bool {
        matches!(self.0, Operation::Config { .. })
    }

    /// True if the result depends on the names or directories of one shard, so that a program with shards must know
    /// which one is meant.
    pub fn needs_shard(&self) -> bool {
        use Operation::{Backups, Certificates, Enroll, Restore};
        self.needs_services()
            || matches!(self.0, Certificates { .. } | Enroll(_))
            || matches!(self.0, Restore { to: Some(_), .. } | Backups { dir: None, .. })
    }

    /// The format of the result, which an error has too.
    pub(crate) fn output(&self) -> Output {
        self.0.output()
    }

    pub(crate) async fn perform(self, program: &Program) -> Done {
        self.0.perform(program).await
    }
}

impl Operation {
    fn output(&self) -> Output {
        match self {
            Self::Members { output, .. }
            | Self::Status { output, .. }
            | Self::People { output, .. }
            | Self::Backup { output, .. }
            | Self::Backups { output, .. }
            | Self::Restore { output, .. }
            | Self::Verify { output, .. }
            | Self::Keys { output, .. }
            | Self::Contract { output, .. }
            | Self::Config { command: ConfigCommand::Show { output } }
            | Self::Events {
                command: EventsCommand::Check { output, .. } | EventsCommand::Sample { output, .. },
            } => *output,
            Self::Sagas { target, .. }
            | Self::History { target, .. }
            | Self::Letters { target, .. }
            | Self::Sends { target, .. }
            | Self::Schedules { target, .. }
            | Self::Leases { target, .. }
            | Self::Performance { target, .. }
            | Self::Dashboard { target, .. }
            | Self::Passes { target, .. }
            | Self::Subscribers { target, .. }
            | Self::Imports { target, .. }
            | Self::Exports { target, .. }
            | Self::Resume { target } => target.output,
            Self::Call(call) => call.output,
            Self::Check(check) => check.output,
            Self::Events { command: EventsCommand::Export(export) } => export.target.output,
            Self::Events { command: EventsCommand::ImportLines(it) } => it.target.output,
            Self::Events { command: EventsCommand::ExportLines(it) } => it.target.output,
            Self::Dump { .. }
            | Self::LostEntries { .. }
            | Self::Certificates { .. }
            | Self::Token { .. }
            | Self::Enroll(_)
            | Self::Sql
            | Self::Completions { .. } => Output::default(),
        }
    }

    async fn perform(self, program: &Program) -> Done {
        if !matches!(self, Self::Sql | Self::Completions { .. }) {
            program.load_config()?;
        }
        match self {
            Self::Config { command } => config::run(program, command),
            Self::Members { at, output, command } => {
                let command = command.unwrap_or(MembersCommand::List);
                members::run(program, command, &Target { at, output }).await
            }
            Self::Status { at, output } => status::show(&at, output).await,
            Self::Dashboard { target, link } => passes::print_link(program, link, &target).await,
            Self::Passes { target, command } => {
                passes::run(command.unwrap_or(PassesCommand::List), &target).await
            }
            Self::Letters { target, command } => letters::run(command, &target).await,
            Self::Subscribers { target, command } => subscribers::run(command, &target).await,
            Self::Sagas { target, command } => sagas::run(program, command, &target).await,
            Self::History { target, command } => history::run(command, &target).await,
            Self::Sends { target, command } => jobs::run(command, &target).await,
            Self::Schedules { target, command } => schedules::run(command, &target).await,
            Self::Leases { target, paging } => {
                let path = format!("/cluster/leases?{}", paging.query());
                target
                    .list(&path, "leases", |lease: &Lease| row!(lease; name, node, token, since))
                    .await
            }
            Self::Performance { target, command } => performance::run(command, &target).await,
            Self::Imports { target, command } => {
                applications::imports(program, command, &target).await
            }
            Self::Exports { target, command } => applications::exports(command, &target).await,
            Self::Call(command) => call::run(*command).await,
            Self::Contract { output, command } => call::contract(command, output).await,
            Self::Resume { target } => backups::resume(&target).await,
            Self::People { at, output, command } => {
                people::run(command, &Target { at, output }).await
            }
            Self::Backup { stopped: Some(dir), into: Some(into), output, .. } => {
                crate::stopped::back_up(program, &dir, &into, output).await
            }
            Self::Backup { at, output, .. } => {
                backups::make(&Target { at, output }).await.map_err(crate::stopped::with_advice)
            }
            Self::Backups { dir, output } => {
                let dir =
                    dir.map_or_else(|| config::settings().backup.dir.get(), |dir| Ok(Some(dir)));
                let dir = dir?.ok_or("name the directory of the backups, or set BACKUP_DIR")?;
                backups::list(&dir, output)
            }
            Self::Restore { from, into, name, which, before, to, replace, output } => {
                let which = before.map_or(which, Which::Before);
                backups::restore(
                    program,
                    (&from, which),
                    (&into, &name),
                    (to.as_deref(), replace),
                    output,
                )
                .await
            }
            Self::Verify { dir, which, output } => inspect::verify(&data_dir(dir)?, which, output),
            Self::Dump { dir } => inspect::dump(&data_dir(dir)?),
            Self::LostEntries { dir } => inspect::lost_entries(&data_dir(dir)?),
            Self::Check(check) => Box::pin(check.run(program)).await,
            Self::Events { command } => events::run(program, command).await,
            Self::Certificates { dir, keep_ca_key, names } => {
                certificates::make_for_development(program, &dir, &names, keep_ca_key)
            }
            Self::Token { command } => join_token::run(command).await,
            Self::Keys { output, command } => keys::run(command, output),
            Self::Enroll(enroll) => enroll::run(program, enroll).await,
            Self::Sql => write_lines(catga::bridges::POSTGRES_COMMANDS_SQL),
            Self::Completions { shell } => program.complete(shell),
        }
    }
}
