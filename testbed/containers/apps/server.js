const version = process.env.VERSION;
const server = require("http").createServer((request, response) => {
  request.resume();
  response.statusCode = version === "broken" ? 500 : 200;
  setTimeout(() => response.end(`${version} ${require("os").hostname()}`), 20);
});
server.listen(8000);
process.on("SIGTERM", () => server.close());
