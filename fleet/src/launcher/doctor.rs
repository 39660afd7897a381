//! The command `doctor`.

use std::process::ExitCode;

use catga::DataDir;
use catga::host::Severity;
use catga::tools::doctor;
use catga_cli::{Output, print_checks};

use super::node::{NodeOptions, Storage};
use super::options::Task;
use super::runner::Runner;
use super::{Application, Outcome};

/// Checks whether the nodes of `task` can run on this machine.
pub(super) async fn run(application: &Application, task: Task, output: Output) -> Outcome {
    let (mut checks, dir, settings) = match task {
        Task::RunNode(NodeOptions {
            storage: Storage::Cluster(member, data), settings, ..
        }) => {
            let cluster = member.cluster(application, data.dir(), settings.variables())?;
            (doctor(&cluster).await, data.path, settings)
        }
        Task::RunNode(NodeOptions { storage: Storage::Disk(data), settings, .. }) => {
            (doctor(&data.dir()).await, data.path, settings)
        }
        // All nodes share this disk, and need no name resolution.
        Task::RunAll(Runner { dir, members, tls, settings }) => {
            let mut checks = doctor(&DataDir::new(&dir)).await;
            for mut member in members.all() {
                member.tls.clone_from(&tls);
                let data = DataDir::new(dir.join(&member.name));
                let cluster = member.cluster(application, data, settings.variables())?;
                let mut own = doctor(&cluster).await;
                own.retain(|check| check.severity == Severity::Error && !checks.contains(check));
                checks.extend(own);
            }
            (checks, dir, settings)
        }
        _ => return Err("a node without storage has no requirements to check".into()),
    };
    checks.extend(settings.check_backups(&dir).await);
    Ok(if print_checks(&checks, output)? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
