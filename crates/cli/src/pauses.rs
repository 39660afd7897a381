//! Pauses, resumes and runs schedules, subscribers and jobs.

use catga_operator_api::List;
use catga_operator_api::pauses::PausedWork;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use crate::Done;
use crate::client::Call;
use crate::operator::{Target, encoded};
use crate::output::{OutputFormat, quoted, write_lines};

/// The work that a command changes.
#[derive(Debug, Args)]
pub(crate) struct Work {
    /// The name, as `list` shows it.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
}

/// A new pause.
#[derive(Debug, Args)]
pub(crate) struct NewPause {
    #[command(flatten)]
    work: Work,
    /// A note for other operators, which `status` shows.
    #[arg(long)]
    reason: Option<String>,
}

pub(crate) async fn pause(kind: &str, NewPause { work, reason }: NewPause, at: &Target) -> Done {
    let query = reason.map(|text| format!("?reason={}", encoded(&text))).unwrap_or_default();
    let call = Call::post(format!("/cluster/pauses/{kind}/{}{query}", encoded(&work.name)), &());
    let missed = "; the program declares which missed occurrences run, by default only the latest";
    let note = if kind == "schedule" { missed } else { "" };
    at.change(call, &format!("{kind} {} is paused until `{kind}s resume`{note}", work.name)).await
}

pub(crate) async fn resume(kind: &str, Work { name }: Work, at: &Target) -> Done {
    let call = Call::delete(format!("/cluster/pauses/{kind}/{}", encoded(&name)));
    at.change(call, &format!("{kind} {name} is resumed")).await
}

pub(crate) async fn run_now(kind: &str, Work { name }: Work, at: &Target) -> Done {
    let call = Call::post(format!("/cluster/run/{kind}/{}", encoded(&name)), &());
    at.change(call, &format!("{kind} {name} is due now")).await
}

/// Prints a line for each pause of these `kinds`.
pub(crate) async fn list(kinds: &[&str], at: &Target) -> Done {
    if at.output.format == OutputFormat::Text {
        let all = at.connect().await?.get::<List<PausedWork>>("/cluster/pauses").await?;
        let chosen = all.items.iter().filter(|work| kinds.contains(&work.kind.as_str()));
        for PausedWork { kind, name, by, since, .. } in chosen {
            let by = by.as_deref().unwrap_or_default();
            let resume = format!("{kind}s resume {}", quoted(name));
            write_lines(&format!(
                "{kind} {name} is paused by {by} since {since}, until `{resume}`"
            ))?;
        }
    }
    Ok(true)
}
