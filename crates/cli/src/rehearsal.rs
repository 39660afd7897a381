//! Checks that a program can continue the sagas and sends of a backup.

use std::path::PathBuf;

use catga::status::Rehearsal;
use catga::tools::{Which, check_sagas};

use crate::check::scratch_dir;
use crate::output::printable;
use crate::{Done, Output, Program};

pub(crate) async fn check(
    program: &Program,
    dir: PathBuf,
    which: Option<Which>,
    output: Output,
) -> Done {
    let builder = program.builder.as_ref().ok_or_else(|| program.advice_to_check("your sagas"))?;
    let scratch = scratch_dir()?;
    let copy = scratch.path().join("copy");
    let rehearsal = Box::pin(check_sagas(builder.configured(), dir, which, copy)).await?;
    output.write(&serde_json::to_value(&rehearsal)?, || {
        let Rehearsal { sagas, sends, failed, findings, warnings, .. } = &rehearsal;
        let findings = findings.iter().map(|finding| format!("FAILED  {}\n", printable(finding)));
        let warnings = warnings.iter().map(|warning| format!("WARNING {}\n", printable(warning)));
        let lines: String = findings.chain(warnings).collect();
        format!("{lines}{sagas} sagas, {sends} sends, {failed} that this build cannot run")
    })?;
    Ok(rehearsal.failed == 0)
}
