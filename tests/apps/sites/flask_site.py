import time

from flask import Flask, request

app = Flask(__name__)


@app.get("/")
def home():
    return "Hello"


@app.get("/sleep/<float:seconds>")
def work(seconds):
    time.sleep(seconds)
    return "Done"


@app.post("/upload")
def upload():
    return str(len(request.get_data()))
