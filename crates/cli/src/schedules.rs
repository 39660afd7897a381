//! Lists and removes recorded schedules.

use catga_operator_api::schedules::Schedule;
use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded};
use crate::output::row;
use crate::pauses::{self, NewPause, Work};

/// The commands for schedules.
#[derive(Debug, Subcommand)]
pub(crate) enum SchedulesCommand {
    /// List the schedules. A schedule that the node's program lacks shows no next occurrence.
    List,
    /// Pause a schedule.
    Pause(NewPause),
    /// Resume a schedule. The program declares which missed occurrences run, by default the latest.
    Resume(Work),
    /// Fire a schedule one extra time, once its former occurrence has ended.
    Run(Work),
    /// Remove a schedule that the program does not have any more.
    Remove {
        /// Its name, as `list` shows it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
}

pub(crate) async fn run(command: SchedulesCommand, target: &Target) -> Done {
    match command {
        SchedulesCommand::List => {
            let row = |schedule: &Schedule| row!(schedule; name, cron, last, next);
            let what = "schedules are declared; `sends list` shows those that handlers have made";
            target.list("/cluster/schedules", what, row).await?;
            pauses::list(&["schedule"], target).await
        }
        SchedulesCommand::Pause(pause) => pauses::pause("schedule", pause, target).await,
        SchedulesCommand::Resume(work) => pauses::resume("schedule", work, target).await,
        SchedulesCommand::Run(work) => pauses::run_now("schedule", work, target).await,
        SchedulesCommand::Remove { name } => {
            let call = Call::delete(format!("/cluster/schedules/{}", encoded(&name)));
            target.change(call, &format!("schedule {name} is removed")).await
        }
    }
}
