const http = require("node:http");

http.createServer((request, response) => {
  // A common bug: this throws on a path such as /%E0, which ends the process.
  const path = decodeURIComponent(request.url);
  const seconds = path.startsWith("/work/") ? Number(path.slice("/work/".length)) : 0;
  setTimeout(() => response.end("Hello"), seconds * 1000);
}).listen(Number(process.argv[3]), process.argv[2]);
