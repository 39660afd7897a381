//! Catga's bridges to RabbitMQ.
