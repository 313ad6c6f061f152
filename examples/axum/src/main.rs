//! A bank whose instances are the cluster that stores its accounts. The README shows how to run it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, put};
use axum::{Json, Router};
use clap::Parser;
use distkv::{Db, FromJson, Kind, Transaction};
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};

/// How long a repeated transfer is recognized.
const REPEAT_WINDOW: Duration = Duration::from_secs(24 * 60 * 60);
/// How long requests in flight may delay the drain.
const GRACE: Duration = Duration::from_secs(10);

#[derive(Parser)]
struct Settings {
    /// HTTP listen address
    #[arg(long)]
    http: SocketAddr,
    /// Listen address for the other instances
    #[arg(long)]
    listen: SocketAddr,
    /// The addresses of all instances, or one name for them
    #[arg(long, required = true, value_delimiter = ',')]
    join: Vec<String>,
    /// Data directory, which may be ephemeral
    #[arg(long)]
    data_dir: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Account {
    balance: u64,
}

#[derive(Serialize, Deserialize, PartialEq)]
struct Transfer {
    from: String,
    to: String,
    amount: u64,
}

struct Failure(StatusCode, &'static str);

const NO_ACCOUNT: Failure = Failure(StatusCode::NOT_FOUND, "no such account");
const OUT_OF_RANGE: Failure = Failure(StatusCode::CONFLICT, "a balance would be out of range");

impl From<distkv::Error> for Failure {
    fn from(error: distkv::Error) -> Failure {
        tracing::warn!(%error, "a call to the store failed");
        match error.kind() {
            Kind::TooLarge => Failure(StatusCode::BAD_REQUEST, "a name is too long"),
            _ => Failure(StatusCode::SERVICE_UNAVAILABLE, "repeat the request"),
        }
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (self.0, self.1).into_response()
    }
}

async fn open_account(
    State(db): State<Db>,
    Path(name): Path<String>,
    Json(account): Json<Account>,
) -> Result<StatusCode, Failure> {
    match db.put(format!("account/{name}"), distkv::Json(account)).if_absent().await {
        Ok(_) => Ok(StatusCode::CREATED),
        Err(error) if error.kind() == Kind::Conflict => {
            Err(Failure(StatusCode::CONFLICT, "the account exists"))
        }
        Err(error) => Err(error.into()),
    }
}

async fn show_account(
    State(db): State<Db>,
    Path(name): Path<String>,
) -> Result<Json<Account>, Failure> {
    db.get(format!("account/{name}")).await?.json()?.map(Json).ok_or(NO_ACCOUNT)
}

/// The caller chooses the id, so it can repeat a request whose outcome it does not know.
async fn transfer(
    State(db): State<Db>,
    Path(id): Path<String>,
    Json(transfer): Json<Transfer>,
) -> Result<(), Failure> {
    let key = format!("transfer/{id}");
    db.try_transact(async |tx| match tx.get(&key).await?.json::<Transfer>()? {
        Some(done) if done == transfer => Ok(()),
        Some(_) => Err(Failure(StatusCode::CONFLICT, "another transfer has this id")),
        None => {
            add(&tx, &transfer.from, -i128::from(transfer.amount)).await?;
            add(&tx, &transfer.to, transfer.amount.into()).await?;
            Ok(tx.put(&key, distkv::Json(&transfer)).ttl(REPEAT_WINDOW).await?)
        }
    })
    .await
}

async fn add(tx: &Transaction, name: &str, amount: i128) -> Result<(), Failure> {
    let key = format!("account/{name}");
    let account: Account = tx.get(&key).await?.json()?.ok_or(NO_ACCOUNT)?;
    let balance = (i128::from(account.balance) + amount).try_into().map_err(|_| OUT_OF_RANGE)?;
    Ok(tx.put(key, distkv::Json(Account { balance })).await?)
}

/// Completes on SIGTERM or Ctrl-C.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let settings = Settings::parse();
    tracing_subscriber::fmt()
        .with_env_filter("warn,openraft=off")
        .with_writer(std::io::stderr)
        .init();
    let mut stop = Box::pin(stop_signal()?);
    let stop_accepting = stop_signal()?;

    let member = distkv::builder()
        .data_dir(settings.data_dir)
        .listen(settings.listen)
        .join(settings.join)
        .bootstrap_expect(3)
        .ephemeral(true);
    let db = tokio::select! {
        db = member.open() => db?,
        () = &mut stop => return Ok(()),
    };

    let routes = Router::new()
        .route("/accounts/{name}", get(show_account).put(open_account))
        .route("/transfers/{id}", put(transfer))
        .with_state(db.clone());
    let server = axum::serve(TcpListener::bind(settings.http).await?, routes);
    tokio::select! {
        served = server.with_graceful_shutdown(stop_accepting) => served?,
        () = async { stop.await; tokio::time::sleep(GRACE).await } => {}
    }
    // Moves this instance's replicas to the others.
    Ok(db.close().await?)
}
