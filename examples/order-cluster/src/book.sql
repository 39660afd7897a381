-- An index of all orders by customer would change another page of the file for each order. So orders are only
-- appended, and each points to the previous one of its customer. Only the small table of customers changes in place.

create table customers (
    customer text primary key,
    placed integer not null, -- the number of orders
    newest integer not null -- the line of the last one
) without rowid;

create table orders (
    line integer primary key,
    customer text not null,
    number integer not null, -- among the orders of the customer, from 1
    previous integer, -- the line of the order with the number before
    id blob not null,
    product text not null,
    quantity integer not null,
    created_ms integer not null
);

-- A page of old orders begins at one of these, instead of passing all newer orders.
create index shortcuts on orders (customer, number) where number % 256 = 0;

create table cancellations (sequence integer primary key, id blob not null unique);
