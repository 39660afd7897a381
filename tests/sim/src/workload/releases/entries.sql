create table entries (token integer primary key, account integer not null, cents integer not null)
