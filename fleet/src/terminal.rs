//! Output to a terminal that may be closed or suspended.

use std::error::Error;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;
use std::time::Duration;

use catga::host::BackgroundWriter;

/// How long the program waits for pending output before it exits.
const LAST_WAIT: Duration = Duration::from_secs(1);

static OUTPUT: OnceLock<io::Result<BackgroundWriter>> = OnceLock::new();

/// Writes `text` to standard output without blocking: a suspended terminal must not stop the
/// supervision of nodes.
pub(crate) fn print(text: &str) {
    if let Ok(output) = OUTPUT.get_or_init(BackgroundWriter::stdout) {
        // The background writer never fails.
        let _ = output.clone().write_all(text.as_bytes());
    }
}

/// Writes the error that ends the program to standard error, waits a limited time for pending output, and returns
/// the exit code.
///
/// ```
/// use std::process::ExitCode;
///
/// assert_eq!(catga_fleet::finish(Ok(ExitCode::SUCCESS)), ExitCode::SUCCESS);
/// ```
pub fn finish(result: Result<ExitCode, Box<dyn Error>>) -> ExitCode {
    let code = result.unwrap_or_else(|error| {
        // Without a standard error, only the exit code is left.
        if let Ok(mut output) = BackgroundWriter::stderr() {
            let _ = output.write_all(format!("error: {error}\n").as_bytes());
            output.wait_until_written(LAST_WAIT);
        }
        ExitCode::FAILURE
    });
    if let Some(Ok(output)) = OUTPUT.get() {
        output.wait_until_written(LAST_WAIT);
    }
    code
}
