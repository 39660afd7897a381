//! Checks that a program can continue the sagas and sends of a backup.

use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use catga::backend::Backend;
use catga::status::Rehearsal;
use catga::tools::{Which, check_sagas};
use catga::{Builder, Layer};

use crate::data_dir::data_dirs;
use crate::output::printable;
use crate::{Done, Output, Program};

type Rehearsing = Pin<Box<dyn Future<Output = catga::Result<Rehearsal>>>>;

/// [`check_sagas`] with the builder of a program.
#[derive(Clone)]
pub(crate) struct Rehearser(
    Arc<dyn Fn(PathBuf, Option<Which>, PathBuf) -> Rehearsing + Send + Sync>,
);

impl Rehearser {
    pub(crate) fn new<B: Backend, E: Layer, H: Layer>(
        builder: impl Fn() -> Builder<B, E, H> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(move |dir, which, copy| Box::pin(check_sagas(builder(), dir, which, copy))))
    }
}

impl fmt::Debug for Rehearser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Rehearser")
    }
}

pub(crate) async fn check(
    program: &Program,
    dir: PathBuf,
    which: Option<Which>,
    output: Output,
) -> Done {
    let Rehearser(rehearse) = program.rehearser.as_ref().ok_or_else(|| {
        format!(
            "`{}` does not know your sagas: run `sagas check` of your own program, which names its services by \
             `catga_cli::Program::rehearsing`",
            program.name
        )
    })?;
    let mut temporary = tempfile::Builder::new();
    // Other users must not read the history.
    #[cfg(unix)]
    temporary.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
    let mut created = temporary.prefix("catga-rehearsal-").tempdir();
    if created.is_err() && std::env::var_os("TMPDIR").is_none() {
        // A container with a read-only root can write only to its data directory.
        created = temporary.tempdir_in(data_dirs()?).or(created);
    }
    let temporary = created.map_err(|error| {
        format!("cannot create a directory for the copy: {error}; set TMPDIR to another one")
    })?;
    let rehearsal = rehearse(dir, which, temporary.path().join("data")).await?;
    output.write(&serde_json::to_value(&rehearsal)?, || {
        let Rehearsal { sagas, sends, failed, findings, warnings, .. } = &rehearsal;
        let findings = findings.iter().map(|finding| format!("FAILED  {}\n", printable(finding)));
        let warnings = warnings.iter().map(|warning| format!("WARNING {}\n", printable(warning)));
        let lines: String = findings.chain(warnings).collect();
        format!("{lines}{sagas} sagas, {sends} sends, {failed} that this build cannot run")
    })?;
    Ok(rehearsal.failed == 0)
}
