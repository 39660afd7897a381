//! Checks the release of another process. `catga check` writes a request into a directory, and runs the program with
//! that directory in `CATGA_CHECK`. The start of its node then writes the result there, and ends the process.

use std::path::{Path, PathBuf};
use std::{fs, io, process};

use catga_host::BoxFuture;
use catga_journal::Which;
use catga_runtime::Builder;
use serde::{Deserialize, Serialize};

use super::{ReleaseCheck, check};

const REQUEST: &str = "request.json";
const RESULT: &str = "result.json";

/// The data that another process is asked to check.
#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
pub struct CheckRequest {
    /// An absolute path or a URL, since the program may change its working directory.
    pub dir: PathBuf,
    /// The number of the backup; `None` for the latest.
    pub backup: Option<u64>,
}

impl CheckRequest {
    /// # Errors
    /// When the directory `exchange` cannot be written.
    pub fn write(&self, exchange: &Path) -> io::Result<()> {
        fs::write(exchange.join(REQUEST), serde_json::to_vec(self)?)
    }

    /// Returns what the program has answered in `exchange`; `None` if it has not answered.
    pub fn result(exchange: &Path) -> Option<Result<ReleaseCheck, String>> {
        serde_json::from_slice(&fs::read(exchange.join(RESULT)).ok()?).ok()
    }
}

/// Answers the request in `exchange`, and ends the process.
pub(crate) fn answer(builder: Builder, exchange: PathBuf) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let answered = write_result(builder, &exchange).await;
        if let Err(error) = &answered {
            let text = format!(
                "error: no node was started, since CATGA_CHECK is set, and {} has no usable request: {error}; only \
                 the command `check` sets that variable\n",
                exchange.display()
            );
            // If standard error is closed, there is still the exit code.
            let _ = io::Write::write_all(&mut io::stderr(), text.as_bytes());
        }
        process::exit(i32::from(answered.is_err()));
    })
}

async fn write_result(builder: Builder, exchange: &Path) -> io::Result<()> {
    let request: CheckRequest = serde_json::from_slice(&fs::read(exchange.join(REQUEST))?)?;
    let which = request.backup.map(Which::Number);
    let checked = check(builder, &request.dir, which, &exchange.join("copy")).await;
    let result = checked.map_err(|error| error.to_string());
    fs::write(exchange.join(RESULT), serde_json::to_vec(&result)?)
}
