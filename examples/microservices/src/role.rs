//! Runs one process of the example: the whole shop, or one of its applications.

use std::path::Path;

use catga::applications::{NatsCalls, NatsOptions};
use catga::prelude::*;
use catga::{Cluster, Environment};
use microservices::deployment;

/// Each application keeps its data in a directory below this one, unless `DATA_DIR` is set.
pub(crate) const DEFAULT_DATA_DIR: &str = "data/microservices";

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Role {
    Orders,
    Payments,
    Inventory,
    Notifications,
    /// The next release of payments
    UpgradedPayments,
    /// The single program, with an import in place of payments
    ShopWithoutPayments,
}

impl Role {
    pub(crate) const APPLICATIONS: [Self; 4] =
        [Self::Orders, Self::Payments, Self::Inventory, Self::Notifications];

    /// Returns the name by which the other applications call this one. It stays the same from one release to the next.
    pub(crate) fn application(self) -> &'static str {
        match self {
            Self::Orders => "orders",
            Self::Payments | Self::UpgradedPayments => "payments",
            Self::Inventory => "inventory",
            Self::Notifications => "notifications",
            Self::ShopWithoutPayments => "shop",
        }
    }

    /// Returns the value of `--role` that selects this role.
    pub(crate) fn argument(self) -> &'static str {
        match self {
            Self::UpgradedPayments => "upgraded-payments",
            Self::ShopWithoutPayments => "shop-without-payments",
            _ => self.application(),
        }
    }
}

/// Serves until a stop signal arrives. Without a role, it runs all four services.
pub(crate) async fn serve(role: Option<Role>) -> catga::Result<()> {
    let _telemetry = catga::telemetry::start()?;
    let name = role.map_or("shop", Role::application);
    // The single program needs no NATS, so the settings of NATS are read only for a role.
    let calls = || NatsOptions::from_env().map(|nats| NatsCalls::new(nats, name));
    let (builder, routes) = match role {
        None => deployment::monolith(),
        Some(Role::Orders) => deployment::orders(calls()?),
        Some(Role::Payments) => deployment::payments(calls()?),
        Some(Role::Inventory) => deployment::inventory(calls()?),
        Some(Role::Notifications) => deployment::notifications(calls()?),
        Some(Role::UpgradedPayments) => deployment::upgraded_payments(calls()?),
        Some(Role::ShopWithoutPayments) => deployment::shop_without_payments(calls()?),
    };

    let dir = Environment::of_process().path("DATA_DIR")?;
    let dir = dir.unwrap_or_else(|| Path::new(DEFAULT_DATA_DIR).join(name));
    let members = Environment::of_process().list("CLUSTER_MEMBERS")?;
    let node = if members.is_empty() {
        builder.data_dir(dir).start().await?
    } else {
        let cluster = Cluster::new(name, members).data_dir(dir).with_env()?;
        builder.cluster(cluster).start().await?
    };
    Ok(catga::serve(node, routes).await?)
}
