//! redis-rs in Sentinel mode, for tests/clients/failover.py. The file in $PROGRAM has the lines of
//! docs/reference/failover.md.
use std::time::Duration;

use redis::{aio::MultiplexedConnection, sentinel::SentinelClient, AsyncConnectionConfig, RedisResult};

async fn append(
    db: &mut SentinelClient,
    options: &AsyncConnectionConfig,
    kept: &mut Option<MultiplexedConnection>,
    stream: &str,
    token: &str,
) -> RedisResult<String> {
    let mut connection = match kept.take() {
        Some(connection) => connection,
        None => db.get_async_connection_with_config(options).await?,
    };
    let words = [stream, "IDMP", "shop", token, "*", "event_name", token];
    let id = redis::cmd("XADD").arg(&words).query_async(&mut connection).await?;
    *kept = Some(connection);
    Ok(id)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let (mut db, options) = include!(env!("PROGRAM"));
    let mut kept = None;
    for line in std::io::stdin().lines() {
        let line = line?;
        let (stream, token) = line.split_once(' ').ok_or("expected a stream and a token")?;
        loop {
            match append(&mut db, &options, &mut kept, stream, token).await {
                Ok(id) => break println!("{id}"),
                Err(error) => eprintln!("{error}"),
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}
