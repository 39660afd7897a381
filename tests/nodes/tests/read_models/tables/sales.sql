-- The sales of each article.
create table sales (
    sku text primary key,
    pieces integer not null,
    cents integer not null
) without rowid;
