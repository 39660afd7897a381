//! The SQL side of a [`Table`](crate::Table).
//!
//! A query of a table takes [`SqlParams`], and [`rows!`](crate::rows) makes a list of [`Statement`]s.
//!
//! The features `sqlite` and `postgres` add the databases that store tables. For another database, implement
//! [`TableBackend`] and [`TableStore`], and pass the backend to [`Builder::tables`](crate::Builder::tables).

pub use catga_vocabulary::{
    Cancelled, RowSet, SqlParams, SqlValue, Statement, TableBackend, TableCopies, TableError,
    TableFuture, TablePlace, TableQuery, TableStore, ToSqlValue,
};
