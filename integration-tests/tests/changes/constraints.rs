//! A copy with the schema of its source accepts what the source has accepted.

use integration_tests::shop::Shop;

/// Creates the tables of a schema, and their copies. `@` ends the name of each.
fn create_twice(shop: &Shop, schema: &str) {
    shop.sql(&[schema.replace('@', ""), schema.replace('@', "_copy")].join(";"));
}

#[test]
fn changes_keep_their_order_where_a_constraint_needs_it() {
    let Some(shop) = Shop::new(0) else { return };
    create_twice(
        &shop,
        "CREATE TABLE t@ (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n bigint REFERENCES t@ ON DELETE CASCADE, note varchar(9) UNIQUE)",
    );
    shop.sql("INSERT INTO t (n, note) VALUES (NULL, 'a'), (NULL, 'b'), (2, 'c'), (3, 'd')");
    let mut job = shop.start("mirror --table=t --parallelism=1");
    shop.await_mirror(&mut job);

    shop.sql("UPDATE t SET note = 'e' WHERE id = 2; UPDATE t SET note = 'b' WHERE id = 1");
    shop.await_mirror(&mut job);
    shop.sql("UPDATE t SET n = 1 WHERE id = 3; DELETE FROM t WHERE id = 2");
    shop.await_mirror(&mut job);
    assert_eq!(shop.sql("SELECT id FROM t_copy ORDER BY 1"), "1 3 4");
}

#[test]
fn a_child_and_its_parent_are_deleted_together() {
    let Some(shop) = Shop::new(0) else { return };
    create_twice(
        &shop,
        "CREATE TABLE t@ (id bigint PRIMARY KEY, n bigint, note varchar(9)); CREATE TABLE child@ (LIKE t INCLUDING ALL, FOREIGN KEY (n) REFERENCES t@)",
    );

    for (options, removal) in
        [("", "DELETE FROM child; DELETE FROM t"), ("--owns", "TRUNCATE t CASCADE")]
    {
        let mut job =
            shop.start(&format!("mirror --table=t --table=child --parallelism=1 {options}"));
        for statements in ["INSERT INTO t VALUES (1); INSERT INTO child VALUES (1, 1)", removal] {
            shop.sql(statements);
            shop.await_mirror(&mut job);
            shop.until(&mut job, "the child is copied", || shop.is_mirrored("child"));
        }
    }
}
