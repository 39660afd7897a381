//! Resumes imports, and lists and forgets the applications that copy events.

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;
use hyper::StatusCode;
use serde_json::Value;

use crate::client::Call;
use crate::node::{expect, rejection};
use crate::operator::{Target, encoded};
use crate::output::table_of;
use crate::{Done, OutputFormat};

/// The commands for imports.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ImportsCommand {
    /// Show the steps and the copied effects that an application has lost, such as by a restore.
    Lost {
        /// The name of the import.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        application: String,
    },
    /// Show what an application has lost, and let sends, steps and the copy go on. It repairs nothing.
    Resume {
        /// The name of the import.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        application: String,
    },
}

/// The commands for exports.
#[derive(Debug, Subcommand)]
#[non_exhaustive]
pub enum ExportsCommand {
    /// List the applications that copy events, each with the position up to which it has them.
    List,
    /// Stop keeping events for an application that has not copied them. Its next read lists it again.
    Forget {
        /// Its name, as `list` shows it.
        #[arg(value_parser = NonEmptyStringValueParser::new())]
        name: String,
    },
}

pub(crate) async fn imports(command: ImportsCommand, target: &Target) -> Done {
    let path = |name: &str, end: &str| format!("/cluster/imports/{}/{end}", encoded(name));
    match command {
        ImportsCommand::Lost { application } => {
            target.show(&path(&application, "lost"), |lost| losses(&application, lost)).await
        }
        ImportsCommand::Resume { application } => {
            // Nothing lists the losses after the resume, whose response may not arrive.
            if target.output.format == OutputFormat::Text {
                target.show(&path(&application, "lost"), |lost| losses(&application, lost)).await?;
            }
            let call = Call::post(path(&application, "resume"), &());
            let answer = expect(target.connect().await?.send(call).await?, StatusCode::OK)?;
            let lost = answer.json().ok_or_else(|| rejection(&answer))?;
            target.output.write(&lost, || format!("the import of {application} is resumed"))
        }
    }
}

pub(crate) async fn exports(command: ExportsCommand, target: &Target) -> Done {
    match command {
        ExportsCommand::List => {
            target.list("/cluster/importers", "importers", ["application", "position"]).await
        }
        ExportsCommand::Forget { name } => {
            let call = Call::delete(format!("/cluster/importers/{}", encoded(&name)));
            target.change(call, &format!("importer {name} is forgotten")).await
        }
    }
}

fn losses(application: &str, lost: &Value) -> String {
    let steps = lost["steps"].as_array().map_or(&[][..], Vec::as_slice);
    let columns = ["command", "key", "principal", "step", "isCompensation", "at"];
    format!(
        "what {application} has lost, without sends and direct calls:\ncopied effects: {}\nsteps: {}\n{}",
        lost["copiedEffects"],
        steps.len(),
        if steps.is_empty() { String::new() } else { table_of(steps, columns) }
    )
}
