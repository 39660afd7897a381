//! Why a command has failed, for people and for scripts.

use std::error::Error;
use std::io::{self, Write};

use catga::admin::{BackupError, SegmentError};
use catga::config::ConfigError;
use catga::tools::RestoreError;
use catga::{Fault, VariableError};
use serde_json::json;

use crate::output::printable;
use crate::{Output, OutputFormat};

/// The code of an error that has no more specific one.
const FAILED: &str = "failed";

/// An error with a stable code, which is that of the node if a node has rejected a request.
#[derive(Debug, thiserror::Error)]
#[error("{detail}")]
pub(crate) struct CommandError {
    pub(crate) code: String,
    pub(crate) detail: String,
}

impl CommandError {
    pub(crate) fn new(code: &str, detail: impl Into<String>) -> Self {
        Self { code: code.to_owned(), detail: detail.into() }
    }

    pub(crate) fn of(error: &(dyn Error + 'static)) -> Self {
        let mut chain = std::iter::successors(Some(error), |error| (*error).source());
        Self::new(chain.find_map(code_of).unwrap_or(FAILED), error.to_string())
    }

    /// Puts `what` before the detail.
    pub(crate) fn within(self, what: &str) -> Self {
        Self { detail: format!("{what}: {}", self.detail), ..self }
    }

    /// Writes the error to standard error.
    pub(crate) fn write(&self, output: Output) {
        let text = match output.format {
            OutputFormat::Json => json!({ "code": self.code, "detail": self.detail }).to_string(),
            OutputFormat::Text => format!("error: {}", self.detail),
        };
        let text = text.lines().map(printable).collect::<Vec<_>>().join("\n");
        // If standard error is closed, there is still the exit code.
        let _ = writeln!(io::stderr(), "{text}");
    }
}

impl From<String> for CommandError {
    fn from(detail: String) -> Self {
        Self::new(FAILED, detail)
    }
}

/// `docs/reference/commands.md` lists these codes.
fn code_of<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e str> {
    if let Some(error) = error.downcast_ref::<CommandError>() {
        Some(&error.code)
    } else if let Some(fault) = error.downcast_ref::<Fault>() {
        Some(fault.code().as_str())
    } else if let Some(error) = error.downcast_ref::<BackupError>() {
        code_of_backup(error)
    } else if let Some(RestoreError::Backup(error)) = error.downcast_ref() {
        code_of_backup(error)
    } else if let Some(error) = error.downcast_ref::<catga::Error>() {
        error.io().map(code_of_io)
    } else if error.is::<ConfigError>() || error.is::<VariableError>() {
        Some("invalid-configuration")
    } else {
        error.downcast_ref().map(code_of_io)
    }
}

fn code_of_backup(error: &BackupError) -> Option<&'static str> {
    Some(match error {
        BackupError::Journal(fault) => fault.code().as_str(),
        BackupError::File(SegmentError::Io { source, .. }) => code_of_io(source),
        BackupError::File(SegmentError::Damaged { .. })
        | BackupError::Damaged { .. }
        | BackupError::ErasuresMissing { .. } => "damaged",
        BackupError::File(_) => "unreadable",
        BackupError::NoSuchBackup { .. } | BackupError::NoBackupBefore { .. } => "not-found",
        BackupError::NotBackups { .. } | BackupError::OfAnotherCluster { .. } => "not-backups",
        BackupError::Ambiguous { .. } => "ambiguous",
        BackupError::InUse { .. } => "in-use",
        _ => return None,
    })
}

fn code_of_io(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => "not-found",
        io::ErrorKind::PermissionDenied => "denied",
        io::ErrorKind::NotConnected => "unreachable",
        io::ErrorKind::StorageFull => "storage-full",
        _ => FAILED,
    }
}
