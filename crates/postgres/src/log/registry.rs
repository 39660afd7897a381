//! Owns the tables by which nodes find each other: their registrations, and the secret of their links.

mod origin;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;
use std::time::Duration;

use catga_tape::{Address, InstanceId, StoreError};
use catga_vocabulary::NodeName;
use tokio::net::{UdpSocket, lookup_host};
use tokio_postgres::types::Type;

use self::origin::COUNT_MASK;
use super::connections::Connections;
use super::names::Names;
use super::tape::DURABLE;
use crate::server::Server;

const PROCESSES: &str = "processes";
const SECRET: &str = "link_secret";

/// One for a renewal, and one for a lookup.
const CONNECTIONS_MAX: usize = 2;

/// An always-true SQL condition that turns `synchronous_commit` off for the transaction. The next renewal repeats a
/// lost registration.
const NOT_DURABLE: &str = "(select set_config('synchronous_commit', 'off', true)) = 'off'";

/// Lists the running processes of an application, so that they find each other without a broker. It also holds the
/// secret with which they authenticate each other.
///
/// A copy of the database has the rows of its original, but does not list them.
///
/// ```no_run
/// # async fn example() -> Result<(), catga_tape::StoreError> {
/// let registry = catga_postgres::Postgres::new("postgres://shop@db/shop").registry("orders")?;
/// for process in registry.list().await? {
///     println!("{} is at {}", process.address.name, process.endpoint);
/// }
/// # Ok(())
/// # }
/// ```
pub struct Registry {
    connections: Arc<Connections>,
}

/// A process in a [`Registry`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Registration {
    /// The node name and the instance id, which is stored in the column `life`.
    pub address: Address,
    /// Where other processes reach it: `host:port`.
    pub endpoint: String,
    /// How often it has renewed its registration.
    pub renewals: u64,
    /// How long the registration lasts without a renewal, by the clock of the server.
    pub expires_in: Duration,
}

/// The rows that have not expired.
struct Listing {
    registrations: Vec<Registration>,
    /// The number of rows that may have been written elsewhere.
    unproven: usize,
}

impl Registry {
    /// The most processes that are registered, and that are listed.
    pub const PROCESSES_MAX: usize = 256;

    pub(crate) fn new(server: Arc<Server>, app: &str) -> Result<Self, StoreError> {
        let connections = Connections::new(server, Names::new(app)?, CONNECTIONS_MAX);
        Ok(Self { connections })
    }

    /// Creates the tables unless they exist, and returns the secret. The first call stores `candidate` as the secret.
    ///
    /// # Errors
    /// When the server cannot be reached, or does not permit it.
    pub async fn prepare(&self, candidate: String) -> Result<String, StoreError> {
        let names = &self.connections.names;
        let processes = names.qualified(PROCESSES);
        let secret = names.qualified(SECRET);
        let create = format!(
            "create table {processes} (name text, life bigint, endpoint text not null, renewals bigint not null,
                 expires_at timestamptz not null, primary key (name, life))"
        );
        self.connections.execute(names.create_once(PROCESSES, &create)).await?;
        let create =
            format!("create table {secret} (id integer primary key, secret text not null)");
        self.connections.execute(names.create_once(SECRET, &create)).await?;
        let sql = format!(
            "insert into {secret} as stored select 1, $1 where {DURABLE}
             on conflict (id) do update set secret = stored.secret returning secret"
        );
        let stored = self.connections.run(|client| {
            Box::pin(async move {
                client.query_typed_one(&sql, &[(&candidate, Type::TEXT)]).await?.try_get(0)
            })
        });
        Ok(stored.await?)
    }

    /// Registers the process `address` for `lifetime`, or renews its registration. Removes those that have expired.
    ///
    /// # Errors
    /// When the server cannot be reached, or the registry is full.
    pub async fn register(
        &self,
        address: &Address,
        endpoint: &str,
        lifetime: Duration,
    ) -> Result<(), StoreError> {
        let table = self.connections.names.qualified(PROCESSES);
        let max = Self::PROCESSES_MAX;
        let mark = origin::mark(&table);
        // `skip locked`: otherwise two processes that have both expired would wait for each other.
        let sql = format!(
            "with others as (select * from {table} where (name, life) <> ($1, $2)),
             expired as (
                 delete from {table} where (name, life) in (
                     select name, life from {table} where expires_at < now() and (name, life) <> ($1, $2)
                     for update skip locked))
             insert into {table} as stored select $1, $2, $3, {mark}, now() + make_interval(secs => $4)
             where (select count(*) from others where expires_at >= now()) < {max} and {NOT_DURABLE}
             on conflict (name, life) do update
             set renewals = excluded.renewals | ((stored.renewals + 1) & {COUNT_MASK}),
                 expires_at = excluded.expires_at"
        );
        let name = address.name.to_string();
        let instance = address.life.0 as i64;
        let endpoint = endpoint.to_owned();
        let seconds = lifetime.as_secs_f64();
        let registered = self.connections.run(move |client| {
            Box::pin(async move {
                let name = (&name as _, Type::TEXT);
                let instance = (&instance as _, Type::INT8);
                let params =
                    [name, instance, (&endpoint as _, Type::TEXT), (&seconds as _, Type::FLOAT8)];
                client.execute_typed(&sql, &params).await
            })
        });
        match registered.await? {
            0 => Err(StoreError::Full(format!(
                "the table {table} at {} lists {max} processes, which is the limit: stop some of them",
                self.connections.server.location
            ))),
            _ => Ok(()),
        }
    }

    /// Removes the registration of the process `address`.
    ///
    /// # Errors
    /// When the server cannot be reached.
    pub async fn remove(&self, address: &Address) -> Result<(), StoreError> {
        let table = self.connections.names.qualified(PROCESSES);
        let sql = format!("delete from {table} where name = $1 and life = $2 and {NOT_DURABLE}");
        let name = address.name.to_string();
        let instance = address.life.0 as i64;
        let removed = self.connections.run(move |client| {
            Box::pin(async move {
                client.execute_typed(&sql, &[(&name, Type::TEXT), (&instance, Type::INT8)]).await
            })
        });
        Ok(removed.await.map(drop)?)
    }

    /// Lists the processes that have registered in this table on this server, and whose registration has not expired.
    ///
    /// # Errors
    /// When the server cannot be reached, or the registry was never [prepared](Self::prepare).
    pub async fn list(&self) -> Result<Vec<Registration>, StoreError> {
        Ok(self.read().await?.registrations)
    }

    /// True if the table has registrations that [`list`](Self::list) leaves out until they are renewed. After a restart
    /// or a failover of the server, their processes do that. In a copy of the database, they expire.
    ///
    /// # Errors
    /// As for [`list`](Self::list).
    pub async fn has_unproven(&self) -> Result<bool, StoreError> {
        Ok(self.read().await?.unproven > 0)
    }

    async fn read(&self) -> Result<Listing, StoreError> {
        let table = self.connections.names.qualified(PROCESSES);
        let max = Self::PROCESSES_MAX;
        let mark = origin::mark(&table);
        let sql = format!(
            "select name, life, endpoint, renewals, {mark}, extract(epoch from expires_at - now())::float8
             from {table} where expires_at >= now() order by expires_at desc limit {max}"
        );
        let listing = self.connections.run(|client| {
            Box::pin(async move {
                let mut listing = Listing { registrations: Vec::new(), unproven: 0 };
                for row in client.query_typed(&sql, &[]).await? {
                    let name = NodeName::new(row.try_get::<_, &str>(0)?);
                    let life = InstanceId(row.try_get::<_, i64>(1)? as u64);
                    let marked_count: i64 = row.try_get(3)?;
                    let expires_in = Duration::try_from_secs_f64(row.try_get(5)?);
                    let registration = Registration {
                        address: Address { name, life },
                        endpoint: row.try_get(2)?,
                        renewals: (marked_count & COUNT_MASK) as u64,
                        expires_in: expires_in.unwrap_or_default(),
                    };
                    let own_mark: i64 = row.try_get(4)?;
                    if marked_count & !COUNT_MASK == own_mark {
                        listing.registrations.push(registration);
                    } else {
                        listing.unproven += 1;
                    }
                }
                Ok(listing)
            })
        });
        Ok(listing.await?)
    }

    /// The local address on the route to the server; IPv4 unless `may_be_v6`. None if there is no route, as with a
    /// Unix socket.
    pub async fn local_ip(&self, may_be_v6: bool) -> Option<IpAddr> {
        let server = &self.connections.server;
        let host = server.location.hosts.first().filter(|host| !host.is_socket())?;
        let port = host.port;
        let host = host.address.map_or(host.name.clone(), |address| address.to_string());
        let route = server.thread.spawn(async move {
            let to = lookup_host((host, port)).await.ok()?.find(|to| may_be_v6 || to.is_ipv4())?;
            let any: IpAddr = if to.is_ipv4() {
                Ipv4Addr::UNSPECIFIED.into()
            } else {
                Ipv6Addr::UNSPECIFIED.into()
            };
            // Connecting a UDP socket selects the route, and sends nothing (udp(7)).
            let socket = UdpSocket::bind((any, 0)).await.ok()?;
            socket.connect(to).await.ok()?;
            Some(socket.local_addr().ok()?.ip())
        });
        server.thread.timeout(server.location.socket.connect_timeout, route).await?.ok()?
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Connections { names, server, .. } = &*self.connections;
        f.debug_tuple("Registry").field(&server.location).field(&names.app).finish()
    }
}
