import time

from flask import Flask

app = Flask(__name__)


@app.get("/")
def home():
    time.sleep(1.2)
    return "Hello"
