//! The HTTP client for buckets, whose time limits allow for slow links.
//!
//! A download fails only when no data arrives. The HTTP library does not report an upload's
//! progress, so an upload gets a deadline that grows with its size. On Linux, the library also has
//! the kernel close a connection that accepts no data for 30 seconds.

use std::io;
use std::pin::Pin;
use std::time::Duration;

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};

/// How long a server may be silent.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// An upload gets another second for each of these bytes.
const MIN_BYTES_PER_SECOND: u64 = 16 << 10;

/// The defaults, which a provider's variables such as `AWS_READ_TIMEOUT` can override.
pub(super) fn client_options() -> ClientOptions {
    ClientOptions::new().with_timeout_disabled().with_read_timeout(STALL_TIMEOUT)
}

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connect = |options: &ClientOptions| ReqwestConnector::default().connect(options);
        // The read timeout starts with the request, so it would limit the whole upload.
        let uploads = connect(&options.clone().with_read_timeout_disabled())?;
        Ok(HttpClient::new(Clients { downloads: connect(options)?, uploads }))
    }
}

#[derive(Debug)]
struct Clients {
    downloads: HttpClient,
    uploads: HttpClient,
}

impl Clients {
    async fn execute(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let len = request.body().content_length() as u64;
        if len == 0 {
            return self.downloads.execute(request).await;
        }
        let upload = async {
            let (head, body) = self.uploads.execute(request).await?.into_parts();
            Ok(HttpResponse::from_parts(head, body.bytes().await?.into()))
        };
        let bound = STALL_TIMEOUT + Duration::from_secs(len / MIN_BYTES_PER_SECOND);
        tokio::time::timeout(bound, upload).await.unwrap_or_else(|_| {
            let why = format!("an upload of {len} bytes was not acknowledged within {bound:?}");
            Err(HttpError::new(HttpErrorKind::Timeout, io::Error::other(why)))
        })
    }
}

impl HttpService for Clients {
    // The trait is declared with `async_trait`, which expands to this signature.
    fn call<'a, 'future>(
        &'a self,
        request: HttpRequest,
    ) -> Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'future>>
    where
        'a: 'future,
        Self: 'future,
    {
        Box::pin(self.execute(request))
    }
}
