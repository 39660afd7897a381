use catga_postgres::Postgres;
use catga_vocabulary::{TableBackend, TableError};

use crate::table::{SCHEMA, count, execute, open, place, server, sold, write};

/// The reason of a failure that may end.
fn unavailable<T: std::fmt::Debug>(result: Result<T, TableError>) -> String {
    match result {
        Err(TableError::Unavailable(reason)) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_server_that_refuses_or_is_away_is_named_with_the_cause() {
    let mut server = server(&["max_connections=6", "superuser_reserved_connections=0"]);
    let address = format!("127.0.0.1:{}/postgres: ", server.port());

    let refused = unavailable(open(&server.url_of("catga", "wrong-secret")).await);
    assert_eq!(refused, format!("{address}password authentication failed for user \"catga\""));
    let database = server.url().replace("/postgres", "/other");
    assert!(unavailable(open(&database).await).contains("database \"other\" does not exist"));

    execute(&server, "create role reader login password 'secret'").await;
    let forbidden = unavailable(open(&server.url_of("reader", "secret")).await);
    assert_eq!(forbidden, format!("{address}permission denied for database postgres"));

    let mut stores = Vec::new();
    let full = loop {
        match open(&server.url()).await {
            Ok(store) => stores.push(store),
            refused => break unavailable(refused),
        }
    };
    assert_eq!(full, format!("{address}sorry, too many clients already"));

    server.stop().expect("stopped");
    let away = unavailable(open(&server.url()).await);
    assert!(away.starts_with(&address) && away.contains("Connection refused"), "{away}");
}

#[tokio::test]
async fn a_login_uses_only_a_method_that_is_required() {
    let server = server(&[]);
    let with = async |methods| open(&format!("{}?require_auth={methods}", server.url())).await;
    with("md5,scram-sha-256").await.expect("opened");
    for methods in ["none,password", "!scram-sha-256"] {
        let refused = unavailable(with(methods).await);
        assert!(refused.ends_with("`scram-sha-256`, which `require_auth` forbids"), "{refused}");
    }
}

#[tokio::test]
async fn a_table_goes_on_after_a_restart_and_waits_while_the_server_is_read_only() {
    let mut server = server(&[]);
    let store = open(&server.url()).await.expect("opened");
    write(&*store, 0, 1, &sold("tea")).await.expect("written");
    assert_eq!(count(&*store).await, Ok(1));
    server.stop().expect("stopped");
    unavailable(write(&*store, 1, 2, &sold("milk")).await);
    unavailable(count(&*store).await);

    server.set(&["default_transaction_read_only=on"]);
    server.resume().expect("started");
    assert_eq!(count(&*store).await, Ok(1), "queries find a new connection");
    let refused = unavailable(write(&*store, 1, 2, &sold("milk")).await);
    assert!(refused.ends_with("cannot execute UPDATE in a read-only transaction"), "{refused}");

    server.stop().expect("stopped");
    server.set(&[]);
    server.resume().expect("started");
    write(&*store, 1, 2, &sold("milk")).await.expect("written");
    assert_eq!(count(&*store).await, Ok(2));
}

#[tokio::test]
async fn an_invalid_url_fails_for_good_and_never_shows_the_password() {
    let url = [("DATABASE_URL", "postgres://u:secret@host/db?sslmode=verify-full")];
    let backend = Postgres::from_variables(&url.into_iter().collect()).expect("it is set");
    let invalid = backend.open(place(1, SCHEMA)).await.expect_err("it has no CA");
    let TableError::Settings(reason) = &invalid else { panic!("{invalid:?}") };
    assert!(reason.contains("sslrootcert=FILE"), "{reason}");
    assert!(!format!("{backend:?} {invalid:?}").contains("secret"));
}
