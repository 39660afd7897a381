//! Checks whether a node can run on this machine.

use catga::admin::Backups;
use catga::host::{MachineCheck, MachineNeeds, Severity};
use catga::http::ApiKeys;
use catga::tools::{check_backups, doctor};
use catga::{Cluster, DataDir};
use serde_json::json;

use crate::data_dir::data_dir;
use crate::{Done, Output};

/// Checks the machine for the node that the environment describes.
pub(crate) async fn examine(output: Output) -> Done {
    let settings = crate::config::settings();
    let (mut checks, dir) = if settings.cluster.members.is_set() {
        let cluster = Cluster::from_settings(&settings)?;
        (doctor(&cluster).await, MachineNeeds::from(&cluster).data_dir)
    } else {
        let dir = data_dir(None)?;
        let mut data = DataDir::new(&dir);
        if let Some(version) = settings.node.engine_version_max.get()? {
            data = data.engine_version_max(version);
        }
        (doctor(&data).await, dir)
    };
    if let Some(file) = settings.http.api_keys.file.get()?
        && let Err(error) = ApiKeys::in_file(file)
    {
        checks.push(MachineCheck::new("options", Severity::Error, error.to_string()));
    }
    let backups = settings.backup.dir.get()?.map(Backups::new);
    if let Some(backups) = backups {
        checks.push(check_backups(&backups, &dir).await);
    }
    print_checks(&checks, output)
}

/// Writes `checks` to standard output; false if one of them is an error.
///
/// # Errors
/// When standard output fails.
pub fn print_checks(checks: &[MachineCheck], output: Output) -> Done {
    let name = |severity| match severity {
        Severity::Good => "ok",
        Severity::Warning => "warning",
        Severity::Error => "error",
    };
    let json = checks.iter().map(|check| {
        json!({ "about": check.about, "severity": name(check.severity), "found": check.found })
    });
    let count = |severity| checks.iter().filter(|check| check.severity == severity).count();
    let errors = count(Severity::Error);
    output.write(&json.collect(), || {
        let line = |check: &MachineCheck| match check.severity {
            Severity::Error => format!("ERROR    {check}\n"),
            severity => format!("{:<8} {check}\n", name(severity)),
        };
        let lines: String = checks.iter().map(line).collect();
        format!("{lines}{errors} errors, {} warnings", count(Severity::Warning))
    })?;
    Ok(errors == 0)
}
