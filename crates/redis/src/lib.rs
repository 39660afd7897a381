//! Catga's log in Redis or Valkey.
