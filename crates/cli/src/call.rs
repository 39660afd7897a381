//! Calls the export of an application with JSON, and shows its contract.

mod callee;

use std::io::{self, Read};

use catga::applications::transport::{CallRequest, header};
use catga::host::{decode_text, without_mark};
use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use serde::de::IgnoredAny;
use serde_json::Value;

use self::callee::{CalleeOptions, ExportedMessage, Failed};
use crate::failure::CommandError;
use crate::operator::encoded;
use crate::output::{quoted, row, table_of};
use crate::{Done, Output};

/// The arguments of `call`.
#[derive(Debug, Args)]
pub(crate) struct CallCommand {
    #[command(flatten)]
    callee: CalleeOptions,
    /// The name of the command or the query, such as `payment.charge`.
    message: String,
    /// Its fields, such as '{"cents": 500}', or `-` for standard input.
    #[arg(default_value = "{}")]
    json: String,
    /// The idempotency key of a command [default: a random one].
    #[arg(long, value_parser = key)]
    key: Option<String>,
    /// The version of the message that the JSON has [default: the newest of the application].
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..))]
    message_version: Option<u32>,
    /// The user for whom the call is made. It counts only for a trusted caller.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    principal: Option<String>,
    /// The tenant of that user.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    tenant: Option<String>,
    #[command(flatten)]
    pub(crate) output: Output,
}

/// The commands for contracts.
#[derive(Debug, Subcommand)]
pub(crate) enum ContractCommand {
    /// List the commands, queries and events that an application exports to the caller.
    Show {
        /// The application.
        #[command(flatten)]
        callee: CalleeOptions,
    },
}

pub(crate) async fn run(command: CallCommand) -> Done {
    let CallCommand { callee, message, json, key, message_version, principal, tenant, .. } =
        command;
    let body = body(json)?;
    let callee = callee.open()?;
    let contract = callee.contract().await?;
    let name = message.trim().to_owned();
    let exported = exported(&contract.messages, &name)?;
    let mut request = CallRequest { name, body: body.into(), ..Default::default() };
    request.headers.set(header::VERSION, message_version.unwrap_or(exported.version));
    for (name, text) in [(header::PRINCIPAL, principal), (header::TENANT, tenant)] {
        if let Some(text) = text {
            request.headers.set(name, encoded(&text));
        }
    }
    let key = (exported.kind == "command").then(|| key.unwrap_or_else(|| callee.random_key()));
    if let Some(key) = &key {
        request.headers.set(header::KEY, key);
    }
    match (callee.call(request).await, key) {
        // As it has arrived: a `Value` would round large numbers.
        (Ok(reply), _) => Output::default().write(&Value::Null, || reply),
        (Err(Failed { mut error, may_have_run: true }), Some(key)) => {
            error.detail += &format!(
                "\nthe outcome is unknown: the command may have run; to get its answer, repeat it with --key={} (a handler without a `Tx` runs again)",
                quoted(&key)
            );
            Err(error.into())
        }
        (Err(failed), _) => Err(failed.error.into()),
    }
}

pub(crate) async fn contract(command: ContractCommand, output: Output) -> Done {
    let ContractCommand::Show { callee } = command;
    let contract = callee.open()?.contract().await?;
    output.write(&contract.json, || {
        let mut rows = Vec::new();
        for message in &contract.messages {
            rows.push(row!(message; name, kind, version, oldest_version, format));
        }
        for event in &contract.events {
            rows.push(row!(event; name: event.names.first(), kind: "event", version, oldest_version: (), format: ()));
        }
        let mut text = table_of(&rows);
        if contract.people {
            text += "\nThe caller may decrypt personal data, and read erasures.";
        }
        text
    })
}

/// Finds `name` among the `messages` of a contract.
fn exported<'a>(
    messages: &'a [ExportedMessage],
    name: &str,
) -> Result<&'a ExportedMessage, CommandError> {
    messages.iter().find(|message| message.name == name).ok_or_else(|| {
        let names: Vec<_> = messages.iter().map(|message| &message.name).collect();
        let why = format!("`{name}` is not exported to this caller, which may call {names:?}");
        CommandError::new("no-handler", why)
    })
}

/// The JSON in the argument or in standard input.
fn body(json: String) -> Result<String, CommandError> {
    let json = match &*json {
        "-" => standard_input().map_err(|why| format!("cannot read standard input: {why}"))?,
        _ => json,
    };
    match serde_json::from_slice::<IgnoredAny>(without_mark(json.as_bytes())) {
        Ok(_) => Ok(json),
        Err(why) => {
            Err(CommandError::new("invalid-message", format!("the message is not JSON: {why}")))
        }
    }
}

fn standard_input() -> io::Result<String> {
    let mut bytes = Vec::new();
    io::stdin().read_to_end(&mut bytes)?;
    Ok(decode_text(&bytes)?)
}

fn key(text: &str) -> Result<String, &'static str> {
    let is_valid =
        (1..=255).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_graphic());
    is_valid.then(|| text.to_owned()).ok_or("a key has 1 to 255 visible ASCII characters")
}
