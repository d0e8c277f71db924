//! The zlib dictionary for headers, which the specification of SPDY/3 defines.

/// Its Adler-32 checksum, by which a zlib stream names it.
pub(super) const CHECKSUM: u32 = 0xe3c6_a7c2;

/// Each of these is preceded by its length.
const WORDS: &str = "\
    options,head,post,put,delete,trace,accept,accept-charset,accept-encoding,accept-language\
    ,accept-ranges,age,allow,authorization,cache-control,connection,content-base,content-enc\
    oding,content-language,content-length,content-location,content-md5,content-range,content\
    -type,date,etag,expect,expires,from,host,if-match,if-modified-since,if-none-match,if-ran\
    ge,if-unmodified-since,last-modified,location,max-forwards,pragma,proxy-authenticate,pro\
    xy-authorization,range,referer,retry-after,server,te,trailer,transfer-encoding,upgrade,u\
    ser-agent,vary,via,warning,www-authenticate,method,get,status,200 OK,version,HTTP/1.1,ur\
    l,public,set-cookie,keep-alive,origin";
const TEXT: &str = "\
    1001012012022052063003023033043053063074024054064074084094104114124134144154164175025045\
    05203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request40\
    1 Unauthorized403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented503 \
    Service UnavailableJan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, W\
    ed, Thu, Fri, Sat, Sun, GMTchunked,text/html,image/png,image/jpg,image/gif,application/x\
    ml,application/xhtml+xml,text/plain,text/javascript,publicprivatemax-age=gzip,deflate,sd\
    chcharset=utf-8charset=iso-8859-1,utf-,*,enq=0.";

pub(super) fn dictionary() -> Vec<u8> {
    let mut bytes = Vec::new();
    for word in WORDS.split(',') {
        bytes.extend((word.len() as u32).to_be_bytes());
        bytes.extend(word.bytes());
    }
    bytes.extend(TEXT.bytes());
    bytes
}
