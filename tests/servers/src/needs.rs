//! All that the standard tests need besides Rust.

use anyhow::{Error, Result};

use crate::program::{ALL, FOR_ROOT};
use crate::{cloudevents, nats, npm, openapi, rabbitmq, user};

type Action = fn() -> Result<()>;

/// How to find, and how to install, what is no plain `Program`.
const OTHERS: [(Action, Action); 6] = [
    (|| rabbitmq::find().map(drop), rabbitmq::install_if_missing),
    (|| cloudevents::SDK.python().map(drop), || cloudevents::SDK.install_if_missing()),
    (|| openapi::TOOLS.python().map(drop), || openapi::TOOLS.install_if_missing()),
    (|| nats::install::find().map(drop), nats::install::install_if_missing),
    (|| nats::python::python_with_nats().map(drop), nats::python::install_if_missing),
    (|| npm::node_with_packages().map(drop), npm::install_if_missing),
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
    programs.chain(OTHERS.iter().filter_map(|(_, install)| install().err())).collect()
}

/// Returns true if no test lacks anything: [`install_missing`] has nothing to do, and
/// [`require_root`](crate::require_root) succeeds.
pub fn is_all_installed() -> bool {
    user::may_mount()
        && ALL.iter().chain(&FOR_ROOT).all(|program| program.directory().is_ok())
        && OTHERS.iter().all(|(find, _)| find().is_ok())
}
