//! All that the standard tests need besides Rust.

use anyhow::{Error, Result};

use crate::program::{ALL, FOR_ROOT};
use crate::{cloudevents, nats, npm, openapi, rabbitmq, user};

type Action = fn() -> Result<()>;

/// How to install what is no plain `Program`.
const OTHERS: [Action; 6] = [
    rabbitmq::install_if_missing,
    || cloudevents::SDK.install_if_missing(),
    || openapi::TOOLS.install_if_missing(),
    nats::install::install_if_missing,
    nats::python::install_if_missing,
    npm::install_if_missing,
];

/// Installs the missing servers and clients, and prints each installation. Returns an error for each one that is still
/// not usable, which says what to do.
#[must_use]
pub fn install_missing() -> Vec<Error> {
    let mut programs = ALL.to_vec();
    if user::may_mount() {
        programs.extend(FOR_ROOT);
    }
    let programs = programs.iter().filter_map(|program| program.install_if_missing().err());
    programs.chain(OTHERS.iter().filter_map(|install| install().err())).collect()
}
