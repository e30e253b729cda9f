// Queries a node with node-postgres, which sends all parameters as untyped text. Argument: the connection URL.
const assert = require("node:assert/strict");
const { Pool } = require("pg");

async function main() {
  const pool = new Pool({ connectionString: process.argv[2] });
  const first = new Date("2026-01-02T03:00:00Z");
  const { rows } = await pool.query(
    "SELECT time, value * $1 AS scaled FROM cpu WHERE value > coalesce($2, 0.5) AND time >= $3 AND host = ANY($4) ORDER BY time LIMIT $5",
    [1.5, 0.95, first, ["a"], 1],
  );
  assert.deepEqual(rows, [{ time: new Date(+first + 30000), scaled: 1.5 }]);
  await pool.end();
}

main();
