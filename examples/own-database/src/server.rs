//! Runs one replica of the shop: a node of Catga and the shop's axum router, in one process and on one port.

use std::path::PathBuf;

use anyhow::{Context, Result};
use axum::Router;
use axum::routing::{get, post};
use catga::bridges::Inbox;
use catga::prelude::*;
use catga::{Postgres, Routes, Servers};
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

use crate::orders::{self, App};
use crate::{Fulfil, Shop};

/// The size of the steps' pool of connections. It is also the default limit of the sagas and of the sends that run at
/// once.
///
/// With these limits, a backlog waits in the journal and not for a connection, so it uses up no time limit of a step.
const STEPS_MAX: u32 = 16;

/// Serves the shop on `port` until Ctrl-C or SIGTERM. Each replica needs its own `data_dir`.
///
/// # Errors
/// When a setting is invalid, when the database, the port or the directory is unavailable at the start, or when the
/// node fails permanently.
pub async fn serve(url: &str, port: u16, data_dir: PathBuf) -> Result<()> {
    let config = Config::loader()
        .set("limits.sagas_running", STEPS_MAX)
        .set("limits.sends_running", STEPS_MAX)
        .load()?;

    let host = std::env::var("BIND").ok().filter(|host| !host.trim().is_empty());
    let host = host.as_deref().unwrap_or("127.0.0.1").trim();
    let listener = TcpListener::bind((host, port))
        .await
        .with_context(|| format!("cannot listen on port {port}; set PORT"))?;

    let pool = PgPool::connect(url).await.context("cannot connect to DATABASE_URL")?;
    migrate(&pool).await.context("cannot create the tables")?;

    let shop = Shop { pool: PgPoolOptions::new().max_connections(STEPS_MAX).connect_lazy(url)? };
    let database = Postgres::new(url);
    // Replicas talk to each other on a free port. With BIND=0.0.0.0, the other replicas get the address from which this
    // one reaches the database.
    let peers = (listener.local_addr()?.ip(), 0);
    // The inbox takes the commands that the shop's transactions have sent with `catga.send`.
    let inbox = Inbox::new("shop-db", database.commands()).command::<Fulfil>();
    // The journal and its checkpoints are in the shop's database, so a dump of that database is a whole backup.
    let servers =
        Servers::from(database).app("shop").listen_for_peers(peers).checkpoint_in_database();
    let node = Catga::builder()
        .service(|_| shop)
        .take(inbox)
        .servers(servers)
        .data_dir(data_dir)
        .config(&config)
        .start()
        .await?;

    // Catga's dashboard and its routes for operators are below `/flows`. `drain_on` ends their open streams at a stop
    // signal, since axum would otherwise wait for them for ever.
    let router = Router::new()
        .route("/health", get("ok"))
        .route("/orders", post(orders::place))
        .route("/orders/{id}", get(orders::show))
        .route("/orders/{id}/cancel", post(orders::cancel))
        .with_state(App { pool, node: node.clone() })
        .nest_service(
            "/flows",
            Routes::new("Shop").drain_on(stop_signal()?).into_router(node.clone())?,
        );
    tracing::info!("the shop is at http://localhost:{port}");

    let server = axum::serve(listener, router).with_graceful_shutdown(stop_signal()?);
    tokio::select! {
        served = server => served?,
        // A node fails for good after a disk error, for example. Exit, so that the process can be restarted.
        fault = node.failed() => return Err(fault.into()),
    }
    // This lets the running steps finish.
    node.shutdown().await;
    Ok(())
}

/// Creates the shop's tables and Catga's SQL functions at the first start, in place of a tool for migrations.
///
/// # Errors
/// When the database fails.
pub async fn migrate(pool: &PgPool) -> sqlx::Result<()> {
    let mut db = pool.begin().await?;
    // Replicas may start at the same time. The lock lets only one of them create the schema.
    sqlx::query("select pg_advisory_xact_lock(hashtext('shop'))").execute(&mut *db).await?;
    let is_new = "select not exists (select from pg_namespace where nspname = 'shop')";
    if sqlx::query_scalar(is_new).fetch_one(&mut *db).await? {
        sqlx::raw_sql(include_str!("schema.sql")).execute(&mut *db).await?;
        sqlx::raw_sql(Postgres::COMMANDS_SQL).execute(&mut *db).await?;
    }
    db.commit().await
}

/// Returns a future that completes at Ctrl-C or SIGTERM.
fn stop_signal() -> Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = tokio::signal::ctrl_c() => {}
        }
    })
}
