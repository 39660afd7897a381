use anyhow::Result;

use crate::install::install;
use crate::program::ALL;
use crate::{nats, rabbitmq, tansu};

/// Installs the servers that tests need and this machine lacks. It says what it does.
///
/// Packages of Debian need root. Other users and systems get those of conda-forge by `micromamba`, in a directory of
/// their own. For all users, NATS is installed by pip and Tansu by cargo.
///
/// # Errors
/// When one can be installed by neither, with what to do.
pub fn install_missing() -> Result<()> {
    let missing: Vec<_> = ALL.iter().filter(|program| program.directory().is_err()).collect();
    for program in missing {
        install(program)?;
        // It is found now, or the error says where it was looked for.
        program.directory()?;
    }
    rabbitmq::install_if_missing()?;
    tansu::install_if_missing()?;
    nats::install::install_if_missing()
}
