//! Plain writes with the client of each server, without Catga.

use std::sync::Arc;

use anyhow::Result;
use async_nats::jetstream;
use async_nats::jetstream::stream::{Config, StorageType};
use catga::mongodb::bson::spec::BinarySubtype;
use catga::mongodb::bson::{Binary, Document, doc};
use catga::mongodb::{self, Collection};
use harness::load::Writer;
use harness::server::wait_until;
use redis::AsyncConnectionConfig;
use redis::aio::MultiplexedConnection;
use tokio_postgres::{Client, NoTls, Statement};

use super::servers::StoreServers;
use crate::orders::PAYLOAD_BYTES;

static PAYLOAD: &[u8] = &[b'x'; PAYLOAD_BYTES];

/// The name of the stream, the subject, the table, the key and the collection.
const NAME: &str = "bare";

/// Clients of NATS and Redis share connections, as in a program.
const CLIENTS_PER_CONNECTION: usize = 8;

/// A client that writes [`PAYLOAD_BYTES`] and waits for the acknowledgement.
#[derive(Clone)]
pub(super) enum BareClient {
    Publish(Arc<jetstream::Context>),
    Insert(Arc<Client>, Statement),
    Add(MultiplexedConnection),
    InsertOne(Collection<Document>),
}

impl BareClient {
    /// Creates the stream or the table, and connects this number of clients.
    pub(super) async fn connect(servers: &StoreServers, clients: usize) -> Result<Vec<Self>> {
        let (url, shared_by) = match servers {
            StoreServers::JetStream(cluster) => {
                let leader = wait_until(&[], "the stream has a leader", async || {
                    stream_leader(cluster).await
                });
                (leader.await?, CLIENTS_PER_CONNECTION)
            }
            StoreServers::Postgres(server) => {
                let create =
                    format!("create table {NAME} (id bigserial primary key, bytes bytea not null)");
                connect_to_postgres(&server.url()).await?.batch_execute(&create).await?;
                (server.url(), 1)
            }
            StoreServers::Redis(server, _) => (server.url(), CLIENTS_PER_CONNECTION),
            // The concern of the journal, and one pool with a connection for each client.
            StoreServers::Mongo(set, _) => {
                let options = "w=majority&journal=true&retryWrites=false";
                let pool = format!("minPoolSize={clients}&maxPoolSize={clients}");
                (format!("{}&{options}&{pool}", set.url()), clients)
            }
        };
        let mut writers = Vec::new();
        while writers.len() < clients {
            let connection = Self::open(servers, &url).await?;
            writers.resize(clients.min(writers.len() + shared_by), connection);
        }
        Ok(writers)
    }

    async fn open(servers: &StoreServers, url: &str) -> Result<Self> {
        Ok(match servers {
            StoreServers::JetStream(_) => {
                Self::Publish(Arc::new(jetstream::new(async_nats::connect(url).await?)))
            }
            StoreServers::Postgres(_) => {
                let client = connect_to_postgres(url).await?;
                let insert =
                    client.prepare(&format!("insert into {NAME} (bytes) values ($1)")).await?;
                Self::Insert(Arc::new(client), insert)
            }
            StoreServers::Redis(..) => {
                let config = AsyncConnectionConfig::new().set_response_timeout(None);
                let client = redis::Client::open(url)?;
                Self::Add(client.get_multiplexed_async_connection_with_config(&config).await?)
            }
            StoreServers::Mongo(..) => {
                let client = Box::pin(mongodb::Client::with_uri_str(url)).await?;
                Self::InsertOne(client.database(NAME).collection(NAME))
            }
        })
    }
}

impl Writer for BareClient {
    async fn write(&mut self) -> Result<()> {
        match self {
            Self::Publish(client) => drop(client.publish(NAME, PAYLOAD.into()).await?.await?),
            Self::Insert(client, insert) => drop(client.execute(&*insert, &[&PAYLOAD]).await?),
            Self::Add(connection) => {
                let mut add = redis::cmd("XADD");
                add.arg(NAME).arg("*").arg("bytes").arg(PAYLOAD).exec_async(connection).await?;
            }
            Self::InsertOne(collection) => {
                let bytes = Binary { subtype: BinarySubtype::Generic, bytes: PAYLOAD.to_vec() };
                collection.insert_one(doc! { "bytes": bytes }).await?;
            }
        }
        Ok(())
    }
}

async fn connect_to_postgres(url: &str) -> Result<Client> {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

/// Creates the stream if it is missing, and returns the URL of its leader.
async fn stream_leader(cluster: &catga_servers::NatsCluster) -> Result<String> {
    let client = jetstream::new(async_nats::connect(cluster.servers[0].url()).await?);
    let config = Config {
        name: NAME.to_owned(),
        subjects: vec![NAME.to_owned()],
        num_replicas: cluster.servers.len(),
        storage: StorageType::File,
        ..Config::default()
    };
    let mut stream = client.get_or_create_stream(config).await?;
    let leader = stream.info().await?.cluster.clone().and_then(|cluster| cluster.leader);
    let leader = cluster.servers.iter().find(|server| Some(server.name()) == leader.as_deref());
    Ok(leader.ok_or_else(|| anyhow::anyhow!("the stream has no leader"))?.url())
}
