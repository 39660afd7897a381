//! Logging to standard error that never blocks or ends the program.

mod filter;
mod lines;
mod raft_stop;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::panic::{self, PanicHookInfo};
use std::thread;
use std::time::Duration;

use catga_host::{BackgroundWriter, Environment};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{EnvFilter, fmt};

pub use self::filter::FILTER;
use self::filter::directives;
use self::lines::{LineWriter, LogFormat};
use self::raft_stop::WithoutRaftStop;
use crate::Tracer;

/// The log target of warnings about logging variables.
const TARGET: &str = "catga::logging";

/// How long the program waits for pending lines before it exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The guard of the log. Keep it until the end of `main`: dropping it flushes pending lines.
#[derive(Debug)]
#[must_use = "pending lines are lost if this is dropped before the program ends"]
pub struct Logging {
    writer: BackgroundWriter,
}

/// Sets the subscriber of the process: the log on standard error, and `tracer`. A panic hook logs panics there too.
///
/// # Errors
/// When the program has a `tracing` subscriber already, or no thread can be started.
pub fn start_logging(variables: &Environment, tracer: Option<Tracer>) -> io::Result<Logging> {
    let writer = BackgroundWriter::stderr()?;
    let configured = variables.text("RUST_LOG");
    let text = configured.as_ref().ok().and_then(Option::as_deref).unwrap_or(FILTER);
    let (mut valid, invalid) = directives(text);
    if valid.is_empty() {
        valid.push(FILTER);
    }
    let filter = EnvFilter::builder().with_default_directive(LevelFilter::INFO.into());
    let configured_format = variables.parse::<LogFormat>("LOG_FORMAT", "it must be text or json");
    let format = configured_format.clone().ok().flatten().unwrap_or(LogFormat::Text);
    let lines =
        fmt::layer().with_writer(LineWriter::new(&writer, format)).log_internal_errors(false);
    let lines = match format {
        LogFormat::Text => {
            lines.with_ansi(io::stderr().is_terminal() && allows_colors(variables)).boxed()
        }
        LogFormat::Json => {
            writer.report_as_json();
            lines.json().flatten_event(true).with_span_list(false).boxed()
        }
    };
    tracing_subscriber::registry()
        .with(tracer)
        .with(lines)
        .with(WithoutRaftStop)
        .with(filter.parse(valid.join(",")).map_err(io::Error::other)?)
        .try_init()
        .map_err(io::Error::other)?;
    let output = writer.clone();
    // The default hook blocks if standard error is not read.
    panic::set_hook(Box::new(move |info| report_panic(info, output.clone(), format)));
    if let Err(error) = &configured {
        tracing::warn!(target: TARGET, %error, "ignoring RUST_LOG and using the default filter {FILTER}");
    }
    if let Err(error) = &configured_format {
        tracing::warn!(target: TARGET, %error, "ignoring LOG_FORMAT and writing text");
    }
    for directive in invalid {
        tracing::warn!(
            target: TARGET,
            directive,
            "ignoring an invalid directive of RUST_LOG: a valid example is info,catga_http=debug"
        );
    }
    Ok(Logging { writer })
}

/// Returns false if `NO_COLOR` is set (<https://no-color.org>).
fn allows_colors(variables: &Environment) -> bool {
    !variables.is_set("NO_COLOR")
}

/// Writes the same text as the default panic hook.
fn report_panic(info: &PanicHookInfo<'_>, mut output: BackgroundWriter, format: LogFormat) {
    let thread = thread::current();
    let backtrace = Backtrace::capture();
    let trace = match backtrace.status() {
        BacktraceStatus::Captured => format!("stack backtrace:\n{backtrace}"),
        _ => "note: set RUST_BACKTRACE=1 to show a backtrace".to_owned(),
    };
    let text = format!("thread '{}' {info}\n{trace}\n", thread.name().unwrap_or("<unnamed>"));
    let text = match format {
        LogFormat::Text => text,
        LogFormat::Json => format!("{}\n", serde_json::json!({"level": "ERROR", "message": text})),
    };
    // The background writer never fails.
    let _ = output.write_all(text.as_bytes());
    if cfg!(panic = "abort") {
        output.wait_until_written(FLUSH_TIMEOUT);
    }
}

impl Drop for Logging {
    fn drop(&mut self) {
        self.writer.wait_until_written(FLUSH_TIMEOUT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_color_disables_colors() {
        let with = |value: &str| allows_colors(&Environment::from_iter([("NO_COLOR", value)]));
        assert_eq!([with("1"), with("0"), with("")], [false, false, true]);
    }
}
