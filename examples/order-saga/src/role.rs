//! Runs one process of the example: a node of the shop, the bank or the warehouse.

use std::net::{Ipv4Addr, SocketAddr};

use catga::prelude::*;
use catga::{Builder, Cluster, DataDir, Environment, VariableError};

use crate::bank::{self, Bank};
use crate::shop::basket::Baskets;
use crate::shop::mail::Mail;
use crate::shop::partner::Partner;
use crate::shop::{self, Shop};
use crate::warehouse::{self, Warehouse};

// The values of `--role`.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum Role {
    Shop,
    Bank,
    Warehouse,
}

/// Serves until a stop signal arrives.
pub(crate) async fn serve(role: Role) -> catga::Result<()> {
    let _telemetry = catga::telemetry::start()?;
    let data_dir = Environment::of_process().path("DATA_DIR")?.map(DataDir::new);
    let single_node = |default_dir: &str| {
        Catga::builder().data_dir(data_dir.clone().unwrap_or_else(|| DataDir::new(default_dir)))
    };

    let (node, routes) = match role {
        Role::Shop => {
            let mut cluster = Cluster::from_env()?;
            if let Some(data_dir) = &data_dir {
                cluster = cluster.data_dir(data_dir.clone());
            }
            let node = shop().cluster(cluster).start().await?;
            (node, shop::routes())
        }
        Role::Bank => {
            let node = single_node("data/order-saga/bank")
                .service(|wiring| Bank { money: wiring.projection() })
                .start()
                .await?;
            (node, bank::routes())
        }
        Role::Warehouse => {
            let node = single_node("data/order-saga/warehouse")
                .service(|wiring| Warehouse { inventory: wiring.projection() })
                .start()
                .await?;
            (node, warehouse::routes())
        }
    };
    Ok(catga::serve(node, routes).await?)
}

/// Returns a builder with the services of the shop. Its nodes use it, and so does `check`.
pub(crate) fn shop() -> Builder {
    Catga::builder()
        .try_service(|wiring| {
            partners().map(|Partners { bank, warehouse }| Shop {
                bank,
                warehouse,
                node: wiring.node_handle(),
                book: wiring.projection(),
            })
        })
        .try_service(|_| partners().map(|Partners { bank, warehouse }| Baskets { bank, warehouse }))
        .service(|_| Mail)
}

/// The clients of the two external systems.
struct Partners {
    bank: Partner,
    warehouse: Partner,
}

fn partners() -> Result<Partners, VariableError> {
    Ok(Partners { bank: partner("BANK", 5004)?, warehouse: partner("WAREHOUSE", 5005)? })
}

/// Returns a client for the address in the environment variable `variable`, or else for `default_port` on this machine.
fn partner(variable: &'static str, default_port: u16) -> Result<Partner, VariableError> {
    let expected = "it must be an IP address and a port, such as 127.0.0.1:5004";
    let address = Environment::of_process().parse::<SocketAddr>(variable, expected)?;
    Ok(Partner::new(address.unwrap_or((Ipv4Addr::LOCALHOST, default_port).into())))
}
