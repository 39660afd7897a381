//! Logging to standard error that never blocks or ends the program.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{self, IsTerminal, Write};
use std::panic::{self, PanicHookInfo};
use std::thread;
use std::time::Duration;

use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::{Directive, LevelFilter};

use crate::host::BackgroundWriter;
use crate::{Environment, Result};

/// The default filter, if `RUST_LOG` is not set.
///
/// It hides the warnings of `openraft`, which logs each heartbeat that does not reach a member: twenty a second.
/// It hides the events of `async_nats`, which logs each attempt to reconnect.
/// It also hides the access log of HTTP requests, which `RUST_LOG=info,openraft=error` shows.
pub const FILTER: &str = "info,openraft=error,async_nats=warn,catga_http::access=warn";

/// How long the program waits for pending lines before it exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The guard of the log. Keep it until the end of `main`: dropping it flushes pending lines.
#[derive(Debug)]
#[must_use = "pending lines are lost if this is dropped before the program ends"]
pub struct Logging {
    writer: BackgroundWriter,
}

/// Starts logging to standard error, filtered by `RUST_LOG` or else by [`FILTER`].
///
/// If standard error is blocked, closed or on a full disk, the program continues, and the log later reports how
/// many lines were dropped. A panic hook logs panics in the same way.
///
/// ```
/// fn main() -> catga::Result<()> {
///     let _logging = catga::logging::start()?;
///     Ok(())
/// }
/// ```
///
/// For another format, use a [`BackgroundWriter`] with your own subscriber:
///
/// ```
/// # fn main() -> std::io::Result<()> {
/// let log = catga::host::BackgroundWriter::stderr()?;
/// let writer = log.clone();
/// tracing_subscriber::fmt().json().log_internal_errors(false).with_writer(move || writer.clone()).init();
/// // …
/// log.wait_until_written(std::time::Duration::from_secs(1));
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// When the program has a `tracing` subscriber already, or no thread can be started.
pub fn start() -> Result<Logging> {
    let writer = BackgroundWriter::stderr()?;
    let configured = Environment::of_process().text("RUST_LOG");
    let text = configured.as_ref().ok().and_then(Option::as_deref).unwrap_or(FILTER);
    let (mut valid, invalid) = directives(text);
    if valid.is_empty() {
        valid.push(FILTER);
    }
    let filter = EnvFilter::builder().with_default_directive(LevelFilter::INFO.into());
    let output = writer.clone();
    tracing_subscriber::fmt()
        .with_env_filter(filter.parse(valid.join(",")).map_err(io::Error::other)?)
        .with_ansi(io::stderr().is_terminal() && allows_colors(&Environment::of_process()))
        .with_writer(move || output.clone())
        .log_internal_errors(false)
        .try_init()
        .map_err(io::Error::other)?;
    let output = writer.clone();
    // The default hook blocks if standard error is not read.
    panic::set_hook(Box::new(move |info| report_panic(info, output.clone())));
    if let Err(error) = &configured {
        tracing::warn!(%error, "ignoring RUST_LOG and using the default filter {FILTER}");
    }
    for directive in invalid {
        tracing::warn!(
            directive,
            "ignoring an invalid directive of RUST_LOG: a valid example is info,catga_http=debug"
        );
    }
    Ok(Logging { writer })
}

/// Words that are often used for a level. `EnvFilter` would take them for the name of a crate, and log only
/// that crate.
const PSEUDO_LEVELS: &[&str] = &["warning", "err", "fatal", "critical", "verbose", "all", "none"];

const LEVELS: &[&str] = &["off", "error", "warn", "info", "debug", "trace"];

/// Returns true if `word` looks like a misspelled level: another name, a prefix, or one typing error.
fn is_misspelled_level(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    let resembles = |level: &&str| {
        let is_prefix = word.len() > 1 && level.starts_with(&word);
        is_prefix || has_one_typo(word.as_bytes(), level.as_bytes())
    };
    !LEVELS.contains(&&*word) && (PSEUDO_LEVELS.contains(&&*word) || LEVELS.iter().any(resembles))
}

/// Returns true if one letter is wrong, missing or added, or two adjacent letters are swapped.
fn has_one_typo(word: &[u8], level: &[u8]) -> bool {
    let same = |(a, b): &(&u8, &u8)| a == b;
    let before = word.iter().zip(level).take_while(same).count();
    let (word, level) = (&word[before..], &level[before..]);
    let after = word.iter().rev().zip(level.iter().rev()).take_while(same).count();
    match (&word[..word.len() - after], &level[..level.len() - after]) {
        ([a, b], [c, d]) => (a, b) == (d, c),
        (word, level) => word.len() <= 1 && level.len() <= 1,
    }
}

/// Splits `text` into valid and invalid directives. `EnvFilter` would report invalid ones by `eprintln!`, which
/// panics if standard error fails.
fn directives(text: &str) -> (Vec<&str>, Vec<&str>) {
    let is_valid = |directive: &&str| {
        !is_misspelled_level(directive) && directive.parse::<Directive>().is_ok()
    };
    let all = text.split(',').map(str::trim).filter(|directive| !directive.is_empty());
    let (mut valid, invalid): (Vec<_>, Vec<_>) = all.partition(is_valid);
    if !valid.is_empty() && !invalid.is_empty() {
        // Otherwise the filter might hide the warnings about invalid directives.
        valid.push("catga::logging=warn");
    }
    (valid, invalid)
}

/// Returns false if `NO_COLOR` is set (<https://no-color.org>).
fn allows_colors(variables: &Environment) -> bool {
    !variables.is_set("NO_COLOR")
}

/// Writes the same text as the default panic hook.
fn report_panic(info: &PanicHookInfo<'_>, mut output: BackgroundWriter) {
    let thread = thread::current();
    let backtrace = Backtrace::capture();
    let trace = match backtrace.status() {
        BacktraceStatus::Captured => format!("stack backtrace:\n{backtrace}"),
        _ => "note: set RUST_BACKTRACE=1 to show a backtrace".to_owned(),
    };
    let text = format!("thread '{}' {info}\n{trace}\n", thread.name().unwrap_or("<unnamed>"));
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
    fn misspelled_levels_are_ignored() {
        assert_eq!(directives(FILTER).1, [""; 0]);
        assert_eq!(directives(" INFO, my_shop ,"), (vec!["INFO", "my_shop"], vec![]));
        for word in ["Warning", "inf", "ifno", "wran", "debugg", "eror", "deb", "ALL"] {
            assert_eq!(directives(word), (vec![], vec![word]));
        }
        for word in ["Trace", "off", "api", "shop", "debug_tools", "inf=debug"] {
            assert_eq!(directives(word), (vec![word], vec![]));
        }
        let both = directives("my_shop=debug,my_shop::db=loud");
        assert_eq!(both, (vec!["my_shop=debug", "catga::logging=warn"], vec!["my_shop::db=loud"]));
    }

    #[test]
    fn no_color_disables_colors() {
        let with = |value: &str| allows_colors(&Environment::from_iter([("NO_COLOR", value)]));
        assert_eq!([with("1"), with("0"), with("")], [false, false, true]);
    }
}
