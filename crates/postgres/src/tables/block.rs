//! Runs many statements as one block of PL/pgSQL, which loops over their values.
//!
//! Each message of the protocol costs the server more than a small statement does, and the driver ends each with a
//! flush. In a block, the statements still run one after the other, with their own snapshots and triggers.

use std::fmt::Write;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use catga_vocabulary::Statement;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{Format, IsNull, Kind, ToSql, Type};
use tokio_postgres::{Client, Error};

use crate::session::SentRequest;
use crate::tables::values::Param;

/// A block is compiled and planned each time, which pays from about this many statements for each text.
const REPETITIONS_MIN: usize = 16;

/// Quotes the code of a block.
const QUOTE: &str = "$catga_block$";

/// A block takes no parameters, so it reads the values from a setting. They never become SQL.
const SET_VALUES: &str = "select set_config('catga.values', $1::text[]::text, true) is null";

/// The statements of one call.
pub(super) struct Block {
    /// Each distinct text, with the types of its parameters.
    kinds: Vec<(&'static str, tokio_postgres::Statement)>,
    /// For each statement, the index of its kind and then its values. A value is empty for null, or follows a `v`,
    /// since a null in an array depends on the setting `array_nulls`.
    values: Vec<String>,
}

impl Block {
    /// None if single statements are faster, or must report an invalid value.
    pub(super) fn of(
        statements: &[Statement],
        prepared: &[tokio_postgres::Statement],
    ) -> Option<Self> {
        let mut kinds = Vec::new();
        let mut values = Vec::new();
        let kinds_max = statements.len() / REPETITIONS_MIN;
        let mut buffer = BytesMut::new();
        for (statement, prepared) in statements.iter().zip(prepared) {
            let known = kinds.iter().position(|(sql, _)| *sql == statement.sql);
            let fits =
                || !statement.sql.contains(QUOTE) && prepared.params().iter().all(is_read_alike);
            if known.is_none() && (kinds.len() == kinds_max || !fits()) {
                return None;
            }
            values.push(known.unwrap_or(kinds.len()).to_string());
            kinds.extend(known.is_none().then(|| (statement.sql, prepared.clone())));
            for (param, ty) in Param::of_fold(&statement.values).zip(prepared.params()) {
                buffer.clear();
                values.push(match (param.to_sql(ty, &mut buffer).ok()?, param.encode_format(ty)) {
                    (IsNull::Yes, _) => String::new(),
                    (IsNull::No, Format::Text) => ["v", str::from_utf8(&buffer).ok()?].concat(),
                    (IsNull::No, Format::Binary) => format!("v\\x{buffer:x}"),
                });
            }
        }
        (!kinds.is_empty()).then_some(Self { kinds, values })
    }

    /// Runs it in the open transaction. If it fails, it leaves nothing and returns false: its error names no statement.
    ///
    /// # Errors
    /// When the transaction cannot continue, is cancelled, or single statements would wait for the same.
    pub(super) async fn run(&self, client: &Client, timeout: Duration) -> Result<bool, Error> {
        let began = Instant::now();
        let params = [(&self.values as _, Type::TEXT_ARRAY)];
        let code = self.code();
        let saved = SentRequest::new(client.batch_execute("savepoint catga_block")).await;
        let set = SentRequest::new(client.query_typed(SET_VALUES, &params)).await;
        let ran = SentRequest::new(client.batch_execute(&code)).await;
        saved.answer().await?;
        let Err(error) = set.answer().await.and(ran.answer().await) else { return Ok(true) };
        let has_timed_out =
            error.code() == Some(&SqlState::QUERY_CANCELED) && began.elapsed() >= timeout;
        // A conflict, a lack of resources, a cancellation or a lock.
        let is_of_server = |code: &SqlState| {
            ["40", "53", "57", "55P03"].iter().any(|prefix| code.code().starts_with(prefix))
        };
        if !has_timed_out && error.code().is_none_or(is_of_server) {
            return Err(error);
        }
        let undo = "rollback to savepoint catga_block; release savepoint catga_block";
        client.batch_execute(undo).await.map(|()| false)
    }

    /// PL/pgSQL finds `$1` as the variable of that name (`plpgsql_param_ref` in `pl_comp.c`), so the texts stay as they
    /// are. A `cstring` has no casts, so assigning it calls the input function of the type, as a parameter does.
    fn code(&self) -> String {
        let values = "\"catga values\"";
        let at = "\"catga at\"";
        let mut code = format!(
            "do {QUOTE} #variable_conflict use_column
            declare {values} text[] := current_setting('catga.values'); {at} int := 1;
            begin while {at} <= cardinality({values}) loop case {values}[{at}]"
        );
        for (kind, (sql, prepared)) in self.kinds.iter().enumerate() {
            let _ = write!(code, " when '{kind}' then declare");
            for (ty, number) in prepared.params().iter().zip(1..) {
                let schema = ty.schema().replace('"', "\"\"");
                let name = ty.name().replace('"', "\"\"");
                let value = format!("textout(substr(nullif({values}[{at} + {number}], ''), 2))");
                let _ = write!(code, r#" "${number}" "{schema}"."{name}" := {value};"#);
            }
            // The text may end with a comment.
            let sql = sql.trim_end().trim_end_matches(';');
            let step = prepared.params().len() + 1;
            let _ = write!(code, " begin\n{sql}\n; end; {at} := {at} + {step};");
        }
        code + " end case; end loop; end " + QUOTE + "; release savepoint catga_block"
    }
}

/// False if a variable of this type may get another value than a parameter. A variable applies the modifier of a domain
/// only after the input, and `5` is five days only for the input of an `interval day`. A row cannot be assigned from text.
fn is_read_alike(ty: &Type) -> bool {
    let Kind::Domain(base) = ty.kind() else { return !matches!(ty.kind(), Kind::Composite(_)) };
    match base.kind() {
        Kind::Enum(_) => true,
        Kind::Simple => base.schema() == "pg_catalog" && *base != Type::INTERVAL,
        _ => false,
    }
}
