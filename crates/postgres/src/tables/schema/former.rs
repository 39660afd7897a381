use catga_vocabulary::{TableError, TablePlace};
use tokio_postgres::Error;

use super::name::{parse, quoted, schema_name};
use super::open::lock;
use crate::error::store_error;
use crate::location::Location;
use crate::session::Session;

/// How long a former version is kept for a rollback, after both its last use and the creation of the current version.
/// Measured by the server's clock, which all nodes share.
const KEPT: &str = "7 days";

/// How long the table of a journal in memory stays after its last use: no node can open it again.
const KEPT_IN_MEMORY: &str = "1 day";

/// Names an object outside the schema `$1` that dropping the schema would drop too. A rule, a trigger or a default has
/// no schema of its own, so its address gives that of its table.
const FOREIGN_DEPENDENT: &str = "\
    select pg_describe_object(classid, objid, 0) \
    from pg_catalog.pg_depend, pg_identify_object(refclassid, refobjid, 0) used \
    where deptype = 'n' and used.schema = quote_ident($1) and quote_ident($1) <> coalesce( \
        (pg_identify_object(classid, objid, 0)).schema, \
        quote_ident((pg_identify_object_as_address(classid, objid, 0)).object_names[1])) \
    limit 1";

/// Lists the schemas that this user may use.
const SELECT_SCHEMAS: &str = "select nspname::text from pg_catalog.pg_namespace \
                              where has_schema_privilege(oid, 'usage') order by 1";

/// Lists all versions and rebuilds of a table that belong to the incarnation of `place`.
///
/// It writes nothing, so the command `check` learns here that the rows of `place` were made by another schema.
pub(crate) async fn stored_places(
    session: &Session,
    place: &TablePlace,
    location: &Location,
) -> Result<Vec<TablePlace>, TableError> {
    let failed = |error: Error| store_error(session, &error, &schema_name(place), location);
    let mut places = Vec::new();
    for row in session.client.query(SELECT_SCHEMAS, &[]).await.map_err(failed)? {
        let schema: String = row.try_get(0).map_err(failed)?;
        places.extend(parse(place, &schema).filter(|other| other.incarnation == place.incarnation));
    }

    let candidates = places
        .iter()
        .filter(|other| other.version == place.version && other.rebuild >= place.rebuild);
    if let Some(newest) = candidates.max_by_key(|other| other.rebuild)
        && let Some(found) = stored_hash(session, newest).await.map_err(failed)?
        && found != format!("{:016x}", place.schema_hash())
    {
        return Err(TableError::OtherSchema);
    }
    Ok(places)
}

/// The hash of the schema that has made the rows at `place`; `None` if it has no table of Catga.
async fn stored_hash(session: &Session, place: &TablePlace) -> Result<Option<String>, Error> {
    let client = &session.client;
    let progress = format!("{}.catga_progress", quoted(&schema_name(place), '"'));
    let exists = client.query_one("select to_regclass($1) is not null", &[&progress]).await?;
    if !exists.try_get::<_, bool>(0)? {
        return Ok(None);
    }
    let row = client.query_opt(&format!("select schema_hash from {progress}"), &[]).await?;
    row.map(|row| row.try_get(0)).transpose()
}

/// Removes the unused schemas of former versions of a table. Schemas of other incarnations stay, since another cluster
/// may use them, unless their journal was in memory. Failures are only logged.
pub(crate) async fn remove_former(session: &Session, place: &TablePlace, location: &Location) {
    if let Err(error) = remove(session, place, location).await {
        let reason = session.reason(&error);
        let table = place.name;
        tracing::warn!(table, database = %location, reason, "cannot remove former versions of a table");
        // Fails if the connection is lost, which ends the transaction too.
        let _ = session.client.batch_execute("rollback").await;
    }
}

async fn remove(session: &Session, place: &TablePlace, location: &Location) -> Result<(), Error> {
    let client = &session.client;
    // Under the lock, so that no node of a former release opens its table meanwhile.
    let begin = "begin; set local client_min_messages = 'error'; \
                 set local idle_in_transaction_session_timeout = '10s'";
    client.batch_execute(&format!("{begin}; {}", lock(place.name))).await?;
    let own = schema_name(place);
    for row in client.query(SELECT_SCHEMAS, &[]).await? {
        let schema: String = row.try_get(0)?;
        let Some(TablePlace { version, rebuild, incarnation, .. }) = parse(place, &schema) else {
            continue;
        };
        let progress = format!("{}.catga_progress", quoted(&schema, '"'));
        let exists = client.query_one("select to_regclass($1) is not null", &[&progress]).await?;
        if schema == own || !exists.try_get(0)? {
            continue;
        }
        let is_former =
            incarnation == place.incarnation && (version, rebuild) < (place.version, place.rebuild);
        // An empty table supersedes nothing: the start that has created it may have been refused.
        let is_unused = format!(
            "select case when former.is_in_memory then former.used_at < now() - interval '{KEPT_IN_MEMORY}' \
                    else $1 and own.position > 0 \
                        and greatest(former.used_at, own.created_at) < now() - interval '{KEPT}' end \
             from {progress} former, {}.catga_progress own",
            quoted(&own, '"')
        );
        if client.query_one(&is_unused, &[&is_former]).await?.try_get(0)? {
            if let Some(row) = client.query_opt(FOREIGN_DEPENDENT, &[&schema]).await? {
                let dependent: Option<String> = row.try_get(0)?;
                tracing::warn!(
                    schema,
                    dependent,
                    database = %location,
                    "keeping a former version of a table, since an object outside its schema depends on it"
                );
                continue;
            }
            client.batch_execute(&format!("drop schema {} cascade", quoted(&schema, '"'))).await?;
            tracing::info!(schema, database = %location, "removing a former version of a table");
        } else if incarnation != place.incarnation {
            tracing::info!(
                schema,
                database = %location,
                "this table belongs to another incarnation of the journal; remove it by hand if no cluster uses it"
            );
        }
    }
    client.batch_execute("commit").await
}
