FROM django
WORKDIR /app
COPY manage.py VERSION ./
EXPOSE 8000
CMD ["gunicorn", "--bind=0.0.0.0:8000", "--threads=4", "manage:application"]
