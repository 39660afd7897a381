//! The shop's own axum handlers, with its own error type. They use Catga only to begin and to cancel the saga of an
//! order.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use catga::{Fault, FaultCode, Message, Node};
use serde::Deserialize;
use serde_json::{Value, json};
use sqlx::PgPool;

use crate::Fulfil;

/// The state of the axum router.
#[derive(Clone)]
pub(crate) struct App {
    pub(crate) pool: PgPool,
    pub(crate) node: Node,
}

/// The body of `POST /orders`.
#[derive(Debug, Deserialize)]
pub struct NewOrder {
    /// The account that pays.
    pub customer: String,
    /// The name of the product.
    pub product: String,
    /// How many of it the customer wants.
    pub quantity: i32,
}

/// The errors that a client sees. Their messages leave out the causes, which may quote the database.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error("an order needs a known customer, a known product and a quantity above 0")]
    Invalid,
    #[error("there is no such order")]
    NotFound,
    #[error("the order is not being fulfilled")]
    NotOpen,
    #[error("the shop is busy; try again")]
    Busy,
    #[error("the request has failed")]
    Database(#[from] sqlx::Error),
    #[error("the request has failed")]
    Catga(Fault),
}

/// Places an order, and returns its id.
pub(crate) async fn place(
    State(app): State<App>,
    Json(new_order): Json<NewOrder>,
) -> Result<Json<Value>, ApiError> {
    let order = insert_order(&app.pool, new_order).await?.ok_or(ApiError::Invalid)?;
    tracing::info!(order, "an order was placed");
    Ok(Json(json!({ "id": order })))
}

/// Inserts an order, and begins its saga in the same transaction. Returns its id, or `None` if the order is invalid.
///
/// # Errors
/// When the database fails.
pub async fn insert_order(pool: &PgPool, new_order: NewOrder) -> sqlx::Result<Option<i64>> {
    let mut db = pool.begin().await?;
    let insert = "insert into shop.orders (customer, product, quantity, cents)
        select customer, name, $3, $3 * products.cents from shop.accounts, shop.products
        where customer = $1 and name = $2 and $3 > 0 returning id";
    let order = sqlx::query_scalar(insert)
        .bind(new_order.customer)
        .bind(new_order.product)
        .bind(new_order.quantity)
        .fetch_optional(&mut *db)
        .await?;
    let Some(order) = order else { return Ok(None) };

    // The saga begins if and only if this transaction commits. The arguments are the name of the command, the key of
    // the saga, the command as JSON, and its version.
    sqlx::query("select catga.send($1, $2, $3, version => $4)")
        .bind(Fulfil::NAME)
        .bind(saga_key(order))
        .bind(json!(Fulfil { order }).to_string())
        .bind(i64::from(Fulfil::VERSION))
        .execute(&mut *db)
        .await?;
    db.commit().await?;
    Ok(Some(order))
}

/// Returns the state of an order from the shop's table, which the saga updates.
pub(crate) async fn show(
    State(app): State<App>,
    Path(order): Path<i64>,
) -> Result<Json<Value>, ApiError> {
    let state: String = sqlx::query_scalar("select state from shop.orders where id = $1")
        .bind(order)
        .fetch_optional(&app.pool)
        .await?
        .ok_or(ApiError::NotFound)?;
    Ok(Json(json!({ "id": order, "state": state })))
}

/// Cancels the saga of an order. The status is 202, because the compensations run afterwards.
pub(crate) async fn cancel(
    State(app): State<App>,
    Path(order): Path<i64>,
) -> Result<StatusCode, ApiError> {
    app.node.saga::<Fulfil>(&saga_key(order)).cancel("the customer has cancelled").await?;
    Ok(StatusCode::ACCEPTED)
}

/// Returns the key of an order's saga. One key never begins a second saga.
fn saga_key(order: i64) -> String {
    format!("order-{order}")
}

impl From<Fault> for ApiError {
    fn from(fault: Fault) -> Self {
        match fault.code() {
            // The order has no saga, or its saga can no longer be cancelled.
            FaultCode::NotFound | FaultCode::WrongState => Self::NotOpen,
            _ if fault.is_retryable() => Self::Busy,
            _ => Self::Catga(fault),
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = match self {
            Self::Invalid => StatusCode::UNPROCESSABLE_ENTITY,
            Self::NotFound => StatusCode::NOT_FOUND,
            Self::NotOpen => StatusCode::CONFLICT,
            Self::Busy => StatusCode::SERVICE_UNAVAILABLE,
            Self::Database(_) | Self::Catga(_) => {
                tracing::error!(error = ?self, "a request failed");
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        (status, Json(json!({ "error": self.to_string() }))).into_response()
    }
}
